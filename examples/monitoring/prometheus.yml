# A Prometheus configuration for three nodes. The alert rules and the dashboard expect the job name "kepler".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: kepler
    # With TLS_CERT_FILE on the nodes, add "scheme: https" and, for your own CA, "tls_config: {ca_file: ca.pem}".
    authorization:
      # A file with a key that reads only the metrics, as ID.SECRET:
      #   kepler key create --name prometheus --metrics --json | jq -r '.id + "." + .secret' > kepler.token
      credentials_file: kepler.token
    static_configs:
      - targets: ["nas:3000", "attic:3000", "pi:3000"]
