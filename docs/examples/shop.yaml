# The example of the quick start: a web server with a single replica, which `kubectl drain` takes down. Nothing in it
# refers to Belay.
apiVersion: v1
kind: Namespace
metadata: {name: belay-shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout, namespace: belay-shop}
spec:
  minReadySeconds: 10 # gives you time to watch
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout, example: belay-shop}}
    spec:
      containers:
        - name: checkout
          image: nginxinc/nginx-unprivileged:alpine
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 16Mi}}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: v1
kind: Service
metadata: {name: checkout, namespace: belay-shop}
spec:
  selector: {app: checkout}
  ports: [{port: 80, targetPort: 8080}]
