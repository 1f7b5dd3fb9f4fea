# Prometheus for a Levee cluster: put your hosts in. The alert rules beside this file use the names of the two jobs.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: levee-meta
    scheme: https
    authorization: { credentials_file: levee.token }
    tls_config: { ca_file: levee-ca.pem }
    static_configs:
      - targets: ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"]

  # A meta server relays the metrics of each node. The path has the node's ID, from `levee node list -o wide`.
  - job_name: levee-stored
    scheme: https
    authorization: { credentials_file: levee.token }
    tls_config: { ca_file: levee-ca.pem }
    static_configs:
      - targets: ["10.0.0.1:7400"]
        labels: { instance: host-1, __metrics_path__: /v1/nodes/1/daemon/metrics }
      - targets: ["10.0.0.2:7400"]
        labels: { instance: host-2, __metrics_path__: /v1/nodes/2/daemon/metrics }
      - targets: ["10.0.0.3:7400"]
        labels: { instance: host-3, __metrics_path__: /v1/nodes/3/daemon/metrics }

# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["127.0.0.1:9093"]
