# For clusters with the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: kiln
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: kiln}
  endpoints:
    - port: http
      path: /metrics
      interval: 15s
      # Credentials of the user "prometheus" in the accounts file:
      #   kubectl create secret generic kiln-metrics --from-literal=user=prometheus --from-literal=password=...
      basicAuth:
        username: {name: kiln-metrics, key: user}
        password: {name: kiln-metrics, key: password}
