"""An example of every command of ``coordctl``, for its help.

A group such as ``service`` shows those of its commands. Each line is a whole command without the
name of the program; a test parses them all.
"""

from __future__ import annotations

from typing import Final

FIRST: Final = """
put greeting hello
get greeting
lock nightly-report -- ./report.sh
run orders --port 8001 -- uvicorn orders:app --port 8001
service show orders
topic subscribe 'orders.>' --start earliest
doctor
"""
"""The examples in the top-level help."""

EXAMPLES: Final = """
put greeting hello
put config/logo < logo.png
get greeting
get config/ --prefix --keys-only
get greeting --rev 1896055200004211
del greeting
del config/ --prefix
txn < changes.txt
watch config/ --prefix
watch config/shop -- ./reload.sh
lease grant 60
lease revoke 694d71ddacfda227
lease timetolive 694d71ddacfda227 --keys
lease list
lease keep-alive 694d71ddacfda227
lock nightly-report -- ./report.sh
lock printer --timeout 30s --ttl 10s -- lp invoice.pdf
lock ls
lock show nightly-report
lock why nightly-report
lock release nightly-report --reason 'its host hangs'
lock force-release nightly-report --reason 'its host hangs'
semaphore ls
semaphore show downloads
semaphore why downloads
semaphore resize downloads 5
semaphore rm downloads
semaphore force-release downloads 3883 --reason 'its host hangs'
run orders --port 8001 -- uvicorn orders:app --port 8001
service ls
service show orders
service owner chat rooms lobby
service leader orders orders/send_outbox
service watch orders
service register orders 10.0.0.5:8001 --tag blue -- ./orders --port 8001
service register billing-db 10.0.0.9:5432 --permanent
service deregister billing-db 10.0.0.9:5432
service drain orders orders-1
service maintenance orders orders-1 --reason 'new disk'
topic create orders.created --max-age 24h
topic publish orders.created '{"id": 7}'
topic publish reminders 'pay order 7' --id order-7 --delay 24h
topic set-rule 'orders.>' --max-messages 100 --max-idle 24h
topic rules
topic rm-rule 'orders.>'
topic planned
topic cancel reminders order-7
topic subscribe 'orders.>' --start earliest
topic subscribe 'orders.>' --since 1h --header region=eu
topic last 'sensors.*'
topic ls 'orders.>'
topic rm orders.created
topic listen 'cursor.*'
topic signal cursor.42 '{"x": 10, "y": 20}'
topic serve price -- ./price.sh
topic request price EUR/USD --timeout 2s
consumer run billing 'orders.>' -- ./bill.sh
consumer run audit 'orders.>' --since 24h --header region=eu --hold -- ./audit.sh
consumer run thumbnails images.new --workers 4 --within 2m -- ./thumbnail.sh
consumer set billing 'orders.>' --start latest
consumer set billing --within 2m --no-hold
consumer ls
consumer show billing
consumer in-flight billing
consumer dead billing
consumer rewind billing --since 1h
consumer replay billing
consumer drop billing 4711.0
consumer rm billing
elect scheduler -- ./scheduler.sh
elect -l scheduler
election ls
election observe scheduler
election show scheduler
election why scheduler
once migration-42 -- ./migrate.sh
job ls
job show migration-42
job rm migration-42
group ls
group show training
group remove training 3883 --reason 'it hangs'
latch ls
latch show warm
latch arrive warm 3 cache-1
latch wait warm 3 --timeout 60s
latch reset warm
latch rm warm
schedule ls
schedule show nightly
schedule run nightly
schedule pause nightly
schedule resume nightly
schedule rm nightly
discovery new --size 3
discovery status http://127.0.0.1:2379/v1/discovery/694d71ddacfda227
limit ls
limit show mails
limit take mails 1 --rate 100 --per 60s
limit set mails 200 --per 60s
limit rm mails
config ls
config get shop
config put shop shop.toml --reason 'more retries'
config diff shop
config history shop
config promote shop
config rollback shop
config rm shop
session ls
session end 694d71ddacfda227
doctor
events
events --follow
metrics
metrics coordinator_connections -w json
top --interval 2s
endpoint health --cluster
endpoint status --cluster -w table
endpoint hashkv --cluster
endpoint ready
member list
member add m4 --peer-urls https://10.0.0.4:2380 --promote
member remove 8211f1d0f64f3269
member promote 8211f1d0f64f3269
member update 8211f1d0f64f3269 --peer-urls https://10.0.0.4:2380
upgrade --restart 'ssh $HOST sudo systemctl restart coordinator'
move-leader 8211f1d0f64f3269
drain web-7 --within 30s
hand-over lock nightly-report --to web-8
snapshot save backup.db
snapshot last
snapshot status backup.db -w table
snapshot salvage /var/lib/coordinator/data backup.db
snapshot restore backup.db --data-dir restored
compaction 1896055200004211
alarm list
alarm disarm
defrag --cluster
check perf --load s
check datascale --load s
make-mirror https://10.1.0.1:2379
auth init
auth enable
auth disable
auth status
auth login --user deployer
auth whoami
user add deployer
user delete deployer
user get deployer --detail
user list
user passwd deployer
user grant-role deployer releases
user revoke-role deployer releases
namespace add shop --max-bytes 100MiB --max-objects 100000
namespace ls
namespace show shop
namespace rm shop
quota ls
quota set shop --max-bytes 1GiB
quota set --prefix cache/ --max-objects 5000
quota rm shop
role add releases
role delete releases
role get releases
role list
role grant-permission releases readwrite config/ --prefix
role grant-permission releases lock:acquire default 'deploy/*'
role revoke-permission releases config/ --prefix
role-rule add shop kubernetes 'system:serviceaccount:shop:*'
role-rule delete shop kubernetes 'system:serviceaccount:shop:*'
role-rule list
api-key create deployer --ttl 720h --label ci
api-key revoke 694d71ddacfda227
api-key list
certs --host db1.example --client deployer
certs client billing
certs renew --host db4.example
certs revoke billing
blame greeting
blame lock nightly-report
at 10m lock ls
at 2030-01-31T12:00 get greeting
completion bash
version
"""


def of(program: str) -> list[str]:
    """Return the examples of a command, such as ``coordctl service``, and of its subcommands."""
    name, *command = program.split()
    lines = (EXAMPLES if command else FIRST).strip().splitlines()
    return [f"{name} {line}" for line in lines if line.split()[: len(command)] == command]
