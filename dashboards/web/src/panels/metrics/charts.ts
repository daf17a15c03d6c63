/** The charts of a single member. */

import type { Drawing } from "../../lib/series";

const MIB = 1_048_576;

export const DRAWINGS: Drawing[] = [
  { title: "CPU (cores)", lines: [{ name: "Used", metric: "process_cpu_seconds_total", per: "second" }] },
  { title: "Memory (MiB)", lines: [{ name: "Resident", metric: "process_resident_memory_bytes", unit: MIB }] },
  {
    title: "Data size (MiB)",
    lines: [{ name: "Counted toward the quota", metric: "etcd_mvcc_db_total_size_in_bytes", unit: MIB }],
  },
  {
    title: "Log entries per second",
    lines: [
      { name: "Committed", metric: "etcd_server_proposals_committed_total", per: "second" },
      { name: "Applied", metric: "etcd_server_proposals_applied_total", per: "second" },
    ],
  },
  {
    title: "Revisions per second",
    lines: [{ name: "Created", metric: "etcd_debugging_mvcc_current_revision", per: "second" }],
  },
  {
    title: "gRPC calls per second",
    lines: [
      { name: "Started", metric: "grpc_server_started_total", per: "second" },
      { name: "Completed", metric: "grpc_server_handled_total", per: "second" },
    ],
  },
  {
    title: "Clients",
    lines: [
      { name: "Connections", metric: "coordinator_connections" },
      { name: "WebSockets", metric: "coordinator_websockets" },
      { name: "Requests in flight", metric: "coordinator_requests_in_flight" },
    ],
  },
  {
    title: "Watches and leases",
    lines: [
      { name: "Watches", metric: "etcd_debugging_mvcc_watcher_total" },
      { name: "Leases and sessions", metric: "coordinator_leases" },
    ],
  },
  { title: "Keys", lines: [{ name: "Current keys", metric: "etcd_debugging_mvcc_keys_total" }] },
  { title: "Peer round trip (ms)", lines: [{ name: "Slowest peer", metric: "cluster.peers_ms" }] },
  { title: "Term", lines: [{ name: "Current term", metric: "coordinator_raft_term" }] },
  { title: "Open files", lines: [{ name: "File descriptors", metric: "process_open_fds" }] },
];
