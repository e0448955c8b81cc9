busyHints:
  enabled: true
  rules:
    - name: elasticsearch
      podSelector:
        matchLabels: {elasticsearch.k8s.elastic.co/cluster-name: logs}
      owner: {group: apps, kind: StatefulSet}
      waitFor: StatefulSet
      related: {group: elasticsearch.k8s.elastic.co, kind: Elasticsearch, resource: elasticsearches}
      states:
        - state: Busy
          when: >-
            !related.exists(c, c.metadata.name == 'logs'
            && has(c.status) && has(c.status.health) && c.status.health == 'green')
          message: waiting for Elasticsearch to become green
      maxBusy: 1h
