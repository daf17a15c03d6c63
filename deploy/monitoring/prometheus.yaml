global:
  scrape_interval: 15s

rule_files: [/etc/prometheus/alerts.yaml]

scrape_configs:
  - job_name: coordinator
    static_configs:
      - targets: ["member-a:2379", "member-b:2379", "member-c:2379"]

  # This job scrapes every service instance that has the `metrics` tag.
  - job_name: services
    http_sd_configs:
      - url: http://member-a:2379/v1/discovery/prometheus?tag=metrics
    relabel_configs:
      - source_labels: [__meta_coordinator_service]
        target_label: service
