# Objects that the tests try to modify. Their pods are never scheduled.
apiVersion: apps/v1
kind: Deployment
metadata: {name: target, labels: {team: a}}
spec:
  replicas: 3
  selector: {matchLabels: {app: target}}
  template:
    metadata: {labels: {app: target}}
    spec: {schedulerName: none, containers: [{name: main, image: web}]}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: target}
spec:
  selector: {matchLabels: {app: set}}
  template:
    metadata: {labels: {app: set}}
    spec: {schedulerName: none, containers: [{name: main, image: web}]}
---
apiVersion: v1
kind: Pod
metadata: {name: target, labels: {app: bare}, annotations: {karpenter.sh/do-not-disrupt: "true"}}
spec: {schedulerName: none, containers: [{name: main, image: web, env: [{name: PASSWORD, value: planted}]}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: target}
spec: {minReplicas: 3, maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: target}
spec: {minReplicaCount: 3, scaleTargetRef: {name: other}, triggers: [{type: cpu}]}
---
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: target}
spec:
  replicas: 3
  selector: {matchLabels: {app: rollout}}
  template:
    metadata: {labels: {app: rollout}}
    spec: {containers: [{name: main, image: web}]}
