# Alert rules for Prometheus. Each says what it means and what to do; `page` leads on, in docs/.
# Thresholds are for a cluster that nothing is known of: change them to what is usual in yours.
groups:
  - name: coordinator-members
    rules:
      - alert: CoordinatorMemberDown
        expr: up{job="coordinator"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The cluster goes on while a majority of its members answers."
          action: "Start the member again. If its machine is lost, replace the member."
          page: howto/alerts.md#coordinatormemberdown
      - alert: CoordinatorNoLeader
        expr: etcd_server_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "It refuses changes, and answers reads that may be old."
          action: "Start the members that are down, or mend the network between them."
          page: howto/alerts.md#coordinatornoleader
      - alert: CoordinatorMembersApart
        expr: (min by (job, Remote) (etcd_network_active_peers) == 0) and on (job) (min by (job) (up) == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A member has no link to {{ $labels.Remote }}, although all are up"
          description: "One more failure may cost the majority."
          action: "Look for what is between the peer ports: a firewall, a certificate, an address."
          page: howto/alerts.md#coordinatormembersapart
      - alert: CoordinatorLeaderChanges
        expr: max by (job) (changes(coordinator_raft_term[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The leader changed {{ $value }} times in 15 minutes"
          description: "Each change holds up writes for about a second."
          action: "Look for slow disks, a busy machine or a bad network."
          page: howto/alerts.md#coordinatorleaderchanges
      - alert: CoordinatorStatesDiffer
        expr: >-
          max by (job) (coordinator_states_differing) > 0
          or sum by (job) (increase(coordinator_states_rebuilt_total[15m]) > bool 0) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} members have, or had, another state than the majority"
          description: "Such a member takes itself out of service and is rebuilt from the others."
          action: "Check memory and disk of the machine before you trust it again."
          page: howto/alerts.md#coordinatorstatesdiffer
      - alert: CoordinatorNoSpace
        expr: max by (job) (coordinator_alarms{alarm="NOSPACE"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "There is no room left: the quota is used up, or a disk is full"
          description: "What needs room is refused. Deleting and releasing still work."
          action: "Make room on the disk, or delete keys and compact; raise the quota if it is too small."
          page: howto/alerts.md#coordinatornospace
      - alert: CoordinatorQuotaNearlyUsed
        expr: 0.8 < max by (job) (etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes) < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the quota is used"
          description: "At the quota, history is compacted early. Once live records alone use it up, puts are refused."
          action: "Find out what grows, keep less history, or raise --quota-backend-bytes."
          page: howto/alerts.md#coordinatorquotanearlyused
      - alert: CoordinatorNamespaceNearQuota
        expr: max by (job, scope) (coordinator_quota_fullest_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.scope }} uses {{ $value | humanizePercentage }} of its quota"
          description: "At its quota, the team's writes are refused. Other teams are not affected."
          action: "`coordctl quota ls` shows which one, and what takes the space."
          page: howto/alerts.md#coordinatornamespacenearquota
      - alert: CoordinatorSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync its log"
          description: "Every change waits for the disks of a majority; a slow leader may be replaced."
          action: "Give the data directory a disk of its own, with low latency."
          page: howto/alerts.md#coordinatorslowdisk
      - alert: CoordinatorSlowRequests
        expr: histogram_quantile(0.99, sum by (job, operation, le) (rate(coordinator_request_duration_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.operation }} takes {{ $value | humanizeDuration }} at worst"
          description: "One of a hundred such requests took that long."
          action: "Look at the disks, at the CPU of the members, and at who asks for much."
          page: howto/alerts.md#coordinatorslowrequests
      - alert: CoordinatorCertificateExpires
        expr: min by (job, instance, port, file) (coordinator_tls_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.file }} of the {{ $labels.port }} port of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that nobody can connect there."
          action: "Put a new one in its place; the member takes it over without a restart."
          page: howto/alerts.md#coordinatorcertificateexpires
      - alert: CoordinatorBackupFails
        expr: coordinator_backup_failed == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not make a backup"
          description: "Older backups are kept."
          action: "See the member's log: a full disk, or a folder that it may not write."
          page: howto/alerts.md#coordinatorbackupfails
      - alert: CoordinatorBackupOld
        expr: min by (job) (coordinator_backup_age_seconds) > 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The newest scheduled backup is {{ $value | humanizeDuration }} old"
          description: "Whatever has changed since would be lost with the cluster."
          action: "See why none is made, and make one by hand: `coordctl snapshot save FILE`."
          page: howto/alerts.md#coordinatorbackupold
      - alert: CoordinatorNearLimit
        expr: >-
          coordinator_connections / on (job, instance) coordinator_limit{what="connections"} > 0.8
          or process_open_fds{job="coordinator"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its connections or open files"
          description: "At the limit, new clients are refused."
          action: "Find the client that opens so many, spread clients over the members, or raise the limit."
          page: howto/alerts.md#coordinatornearlimit
      - alert: CoordinatorClientsRefused
        expr: sum by (job, what) (increase(coordinator_over_share_total[5m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "Clients were refused {{ $value | printf `%.0f` }} times in 5 minutes: too many {{ $labels.what }}"
          description: "A client, or all together, want more than their share."
          action: "Find the client: `coordctl top` and `coordctl session ls` tell who is connected."
          page: howto/alerts.md#coordinatorclientsrefused

  - name: coordinator-programs
    rules:
      - alert: CoordinatorServiceUnserved
        expr: max by (job) (coordinator_services_unserved) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} services have no instance that takes traffic"
          description: "Their instances are critical, draining or in maintenance."
          action: "`coordctl service ls` tells which; their instances give the reason."
          page: howto/alerts.md#coordinatorserviceunserved
      - alert: CoordinatorLongWait
        expr: max by (job, domain) (coordinator_waiter_oldest_seconds{domain=~"locks|semaphores|limits"}) > 600
        labels: {severity: warning}
        annotations:
          summary: "Somebody has waited for {{ $value | humanizeDuration }} in the {{ $labels.domain }}"
          description: "Whoever holds it lives, but does not give it back."
          action: "Find the longest queue and its holder; stop that program, or release it by force."
          page: howto/alerts.md#coordinatorlongwait
      - alert: CoordinatorSubscriberBehind
        expr: coordinator_subscription_lag_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "A subscriber at {{ $labels.instance }} has been behind for {{ $value | humanizeDuration }}"
          description: "It reads too slowly, or hangs. Messages that retention removes are lost to it."
          action: "Find it in the list of subscriptions, and look at what its program does."
          page: howto/alerts.md#coordinatorsubscriberbehind
      - alert: CoordinatorConsumersBehind
        expr: max by (job) (coordinator_consumer_oldest_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A consumer group has left a message alone for {{ $value | humanizeDuration }}"
          description: "It has no members, too few, or members that hang. Messages that retention removes are lost to it."
          action: "Find the group, and start members, or look at what they do."
          page: howto/alerts.md#coordinatorconsumersbehind
      - alert: CoordinatorDeadLetters
        expr: max by (job) (delta(coordinator_consumer_messages{state="dead"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Consumer groups could not handle {{ $value | printf `%.0f` }} messages in 15 minutes"
          description: "They are dead letters now: nobody gets them again by itself."
          action: "Read why, mend it, and have them handled again."
          page: howto/alerts.md#coordinatordeadletters
      - alert: CoordinatorMessagesLost
        expr: max by (job, reason) (increase(coordinator_consumer_messages_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Consumer groups have {{ $labels.reason }} messages in the last 15 minutes"
          description: "missed: they were removed from their topic before they were handled; dropped: there was no room among the dead letters."
          action: "Find the group. Add consumers, extend the retention, or clear its dead letters."
          page: howto/alerts.md#coordinatormessageslost
      - alert: CoordinatorRunsFail
        expr: max by (job, domain, outcome) (increase(coordinator_runs_total{outcome=~"failed|lost|missed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Runs of {{ $labels.domain }} were {{ $labels.outcome }} in the last 15 minutes"
          description: "failed: the program said so; lost: its worker disappeared; missed: no worker was ready, or the cluster was unavailable."
          action: "Look at the run's error, and at the worker."
          page: howto/alerts.md#coordinatorrunsfail
      - alert: CoordinatorSessionsExpire
        expr: max by (job) (increase(coordinator_leases_expired_total[5m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | printf `%.0f` }} leases and sessions expired in 5 minutes"
          description: "Their programs ended without a goodbye, hang, or can't reach the cluster."
          action: "Look for a machine or network that all of them share."
          page: howto/alerts.md#coordinatorsessionsexpire
