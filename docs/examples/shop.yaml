# The example of the quick start and the demo. Nothing in it refers to Belay.
#
# The pods prefer each other's node, so that one drain evicts all of them.
apiVersion: v1
kind: Namespace
metadata: {name: belay-shop}
---
# A web server with a single replica.
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout, namespace: belay-shop}
spec:
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout, example: belay-shop}}
    spec:
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {example: belay-shop}}}
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: checkout
          image: nginxinc/nginx-unprivileged:alpine
          readinessProbe: {httpGet: {path: /, port: 8080}, initialDelaySeconds: 4, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 16Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: checkout, namespace: belay-shop}
spec:
  selector: {app: checkout}
  ports: [{port: 80, targetPort: 8080}]
---
# Three members without a PodDisruptionBudget. They stand in for a system that needs a majority, such as etcd.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue, namespace: belay-shop}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: queue}}
  template:
    metadata: {labels: {app: queue, example: belay-shop}}
    spec:
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {example: belay-shop}}}
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: queue
          image: nginxinc/nginx-unprivileged:alpine
          readinessProbe: {httpGet: {path: /, port: 8080}, initialDelaySeconds: 4, periodSeconds: 1}
          resources: {requests: {cpu: 10m, memory: 16Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
# The template of a Job that runs for 20 seconds, and is not retried. `kubectl create job --from` starts it.
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: belay-shop}
spec:
  schedule: "@daily"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata: {labels: {app: report, example: belay-shop}}
        spec:
          restartPolicy: Never
          # As a container's first process, `sleep` ignores the stop signal.
          terminationGracePeriodSeconds: 1
          affinity:
            podAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
                - weight: 100
                  podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: checkout}}}
          securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: report
              image: nginxinc/nginx-unprivileged:alpine
              command: [sleep, "20"]
              resources: {requests: {cpu: 10m, memory: 16Mi}}
              securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
