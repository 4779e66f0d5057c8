# Lets the Prometheus Operator scrape all pods of holdfast.yaml, in the same namespace. The Helm chart
# kube-prometheus-stack also wants a label: see README.md.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: holdfast
spec:
  # The alerts select the job `holdfast`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: { app.kubernetes.io/name: holdfast }
  podMetricsEndpoints:
    - port: https
      scheme: https
      interval: 15s
      authorization:
        # The script `apply` makes this secret.
        credentials: { name: holdfast-read-token, key: read-token }
      tlsConfig:
        serverName: localhost
        ca: { secret: { name: holdfast-tls, key: ca.pem } }
        cert: { secret: { name: holdfast-tls, key: cert.pem } }
        keySecret: { name: holdfast-tls, key: key.pem }
