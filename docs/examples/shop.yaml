# The example of the README and the quick start. Two web servers stand in for a shop:
#
# - `checkout` has a single replica, so `kubectl drain` takes it down.
# - `db` has a PodDisruptionBudget that allows no eviction, so it blocks every drain.
#
# Both pods prefer the same node, and run without root.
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
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}
      containers:
        - name: checkout
          image: nginxinc/nginx-unprivileged:alpine
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          lifecycle: {preStop: {exec: {command: [sleep, "2"]}}}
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
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: belay-shop}
spec:
  selector: {matchLabels: {app: db}}
  serviceName: db
  template:
    metadata: {labels: {app: db, example: belay-shop}}
    spec:
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: checkout}}}
      containers:
        - name: db
          image: nginxinc/nginx-unprivileged:alpine
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 16Mi}}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db, namespace: belay-shop}
spec:
  minAvailable: 1
  selector: {matchLabels: {app: db}}
