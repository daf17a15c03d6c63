"""The initial members of a cluster, and the ids derived from them."""

import pytest

from coordinator.node.bootstrap.initial_cluster import (
    InitialCluster,
    cluster_id,
    member_id,
    peer_url,
)

TEXT = "a=http://127.0.0.1:2380,b=http://127.0.0.1:2390,a=http://10.0.0.1:2380"


def test_initial_cluster_is_parsed_and_formatted():
    """--initial-cluster is parsed; a repeated name gives a member several URLs."""
    cluster = InitialCluster.parse(TEXT, "t")
    assert cluster.names_to_urls == {
        "a": ("http://127.0.0.1:2380", "http://10.0.0.1:2380"),
        "b": ("http://127.0.0.1:2390",),
    }
    assert InitialCluster.parse(str(cluster), "t") == cluster


def test_ids_do_not_depend_on_the_order():
    """Ids are the same in any order of members and URLs, and differ with another token."""
    cluster = InitialCluster.parse(TEXT, "t")
    turned = InitialCluster.parse(",".join(reversed(TEXT.split(","))), "t")
    other = InitialCluster.parse(TEXT, "u")
    for name in cluster.names_to_urls:
        assert cluster.member_id(name) == turned.member_id(name) != other.member_id(name)


def test_member_ids_are_those_of_etcd_but_positive():
    """A member has the id that etcd gives it, without the sign bit."""
    # What a lone etcd with its defaults is called.
    known = 0x8E9E05C52164694D
    assert member_id(["http://localhost:2380"], "etcd-cluster") == known & ((1 << 63) - 1)
    assert cluster_id([1, 2]) == cluster_id([2, 1]) > 0


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "at least one member"),
        ("a", "NAME=URL"),
        ("=http://127.0.0.1:2380", "NAME=URL"),
        ("a=", "invalid peer URL"),
        ("a=127.0.0.1:2380", "invalid peer URL"),
        ("a=http://127.0.0.1", "invalid peer URL"),
        ("a=http://127.0.0.1:2380/path", "invalid peer URL"),
        ("a=http://u@127.0.0.1:2380", "invalid peer URL"),
        ("a=http://127.0.0.1:x", "invalid peer URL"),
        ("a=http://127.0.0.1:2380,b=http://127.0.0.1:2380", "listed twice"),
    ],
)
def test_a_malformed_initial_cluster_is_refused(text: str, reason: str):
    """Text that is not a member list is refused, as are two members with the same URL."""
    with pytest.raises(ValueError, match=reason):
        InitialCluster.parse(text, "t")


def test_peer_urls_are_normalized():
    """A trailing slash or capitals in the host do not make a different URL."""
    assert peer_url("http://Host:2380/") == "http://host:2380"
    assert peer_url("https://[::1]:2380") == "https://[::1]:2380"
