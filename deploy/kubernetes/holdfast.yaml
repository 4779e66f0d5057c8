# Three storage nodes and two coordinators. deploy/README.md says how to make the secrets
# holdfast-token and holdfast-tls, which they need.
#
# Apply this file with the script `apply` beside it, which sets the two marked lines. A plain
# `kubectl apply` resets the number of storage nodes, and lets them share a zone.
#
# The processes listen on `::`, which takes IPv6 and IPv4. A kernel without IPv6 only has 0.0.0.0.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-node
  labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
spec:
  clusterIP: None
  # The pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
  ports:
    - { name: ndjson, port: 5001 }
    - { name: https, port: 8001 }
---
apiVersion: v1
kind: Service
metadata:
  name: holdfast-coordinator
  labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
  ports:
    - { name: ndjson, port: 7401 }
    - { name: https, port: 8001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast-node
spec:
  # With three copies, two nodes are a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast-coordinator
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast-coordinator
  labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
spec:
  serviceName: holdfast-coordinator
  replicas: 2
  # OrderedReady would not replace the second pod while the zone of the first one is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
  template:
    metadata:
      labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: coordinator }
      containers:
        - name: coordinator
          image: holdfast:0.12.0
          command: [/bin/sh, -c]
          # The first one creates the cluster if all nodes are new. It exits, and is restarted, until the
          # nodes answer. The second one does so until the cluster exists.
          args:
            - >-
              host=::; [ -e /proc/net/if_inet6 ] || host=0.0.0.0;
              nodes="--join holdfast-node-0.holdfast-node.$NAMESPACE.svc:5001
              --join holdfast-node-1.holdfast-node.$NAMESPACE.svc:5001
              --join holdfast-node-2.holdfast-node.$NAMESPACE.svc:5001";
              if [ "$POD_NAME" = holdfast-coordinator-0 ]; then nodes="$nodes --create"; fi;
              exec runtime serve --host "$host" --port 7401 --http 8001 --health 8002
              --advertise "$POD_NAME.holdfast-coordinator.$NAMESPACE.svc:7401" --cluster-file /data/cluster.json $nodes
          env:
            - { name: HOLDFAST_SECRETS, value: /etc/holdfast/secrets }
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          ports:
            - { name: ndjson, containerPort: 7401 }
            - { name: https, containerPort: 8001 }
            - { name: health, containerPort: 8002 }
          startupProbe: &coordinator-answers
            httpGet: { path: /livez, port: health }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 12
          livenessProbe:
            <<: *coordinator-answers
            periodSeconds: 15
            failureThreshold: 4
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            # Others may get the old address of a new pod from DNS for 30 s. While it is not ready,
            # Kubernetes neither updates the next pod nor drains its machine.
            initialDelaySeconds: 35
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
            # For a rollback: the script replace-pods of 0.11.0 reads these paths.
            - { name: token, mountPath: /etc/holdfast/token, readOnly: true }
            - { name: tls, mountPath: /etc/holdfast/tls, readOnly: true }
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: holdfast-token }
              - secret: { name: holdfast-read-token, optional: true }
              - secret: { name: holdfast-tls }
        - { name: token, secret: { secretName: holdfast-token, defaultMode: 0440 } }
        - { name: tls, secret: { secretName: holdfast-tls, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast-node
  labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
spec:
  serviceName: holdfast-node
  replicas: 3 # set by apply
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
  template:
    metadata:
      labels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway # set by apply
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app.kubernetes.io/name: holdfast, app.kubernetes.io/component: node }
      containers:
        - name: node
          image: holdfast:0.12.0
          command: [/bin/sh, -c]
          args:
            - >-
              host=::; [ -e /proc/net/if_inet6 ] || host=0.0.0.0;
              exec node_server 5001 --id "$POD_NAME" --host "$host" --http 8001 --health 8002 --data-dir /data/node
              --advertise "$POD_NAME.holdfast-node.$NAMESPACE.svc:5001" --zone "$ZONE"
              --join "holdfast-coordinator-0.holdfast-coordinator.$NAMESPACE.svc:7401"
              --join "holdfast-coordinator-1.holdfast-coordinator.$NAMESPACE.svc:7401"
          env:
            - { name: HOLDFAST_SECRETS, value: /etc/holdfast/secrets }
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # Pods have this label since Kubernetes 1.35. Without it, the text is empty: no zone.
            - name: ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
          ports:
            - { name: ndjson, containerPort: 5001 }
            - { name: https, containerPort: 8001 }
            - { name: health, containerPort: 8002 }
          startupProbe: &node-answers
            httpGet: { path: /livez, port: health }
            periodSeconds: 5
            timeoutSeconds: 5
            # After a crash, a node may need minutes to replay its log.
            failureThreshold: 60
          livenessProbe:
            <<: *node-answers
            periodSeconds: 15
            failureThreshold: 4
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            # Others may get the old address of a new pod from DNS for 30 s. While it is not ready,
            # Kubernetes neither updates the next pod nor drains its machine.
            initialDelaySeconds: 35
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/holdfast/secrets, readOnly: true }
            # For a rollback: the script replace-pods of 0.11.0 reads these paths.
            - { name: token, mountPath: /etc/holdfast/token, readOnly: true }
            - { name: tls, mountPath: /etc/holdfast/tls, readOnly: true }
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: holdfast-token }
              - secret: { name: holdfast-read-token, optional: true }
              - secret: { name: holdfast-tls }
        - { name: token, secret: { secretName: holdfast-token, defaultMode: 0440 } }
        - { name: tls, secret: { secretName: holdfast-tls, defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
