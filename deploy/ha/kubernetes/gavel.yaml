# Three coordinators, of which one owns the log in etcd.yaml. This is what the chart deploy/helm/gavel renders with the
# values in deploy/ha/values.yaml; with Helm, use the chart instead. Before you apply this, push the image that `make image`
# builds to your registry, name it below (twice), and give the URLs of your databases, which hold passwords:
#
#   kubectl create secret generic gavel-databases \
#     --from-literal=BANK_A='postgres://gavel:PASSWORD@db-a/bank?gavel_owner_role=gavel_owner' \
#     --from-literal=BANK_B='postgres://gavel:PASSWORD@db-b/bank?gavel_owner_role=gavel_owner'
#   kubectl apply -f deploy/ha/kubernetes
#
# Applications use GAVEL_ADDR=gavel-0.gavel:7440,gavel-1.gavel:7440,gavel-2.gavel:7440, and find the owner by themselves.
# Add --silent-client=5s to the arguments of the coordinator, to free the rows of an application that hangs.
# Pods talk in plain text; the chart can encrypt it (tlsSecret).
---
# Source: gavel/templates/budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gavel
  labels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}

---
# Source: gavel/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: gavel
  labels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
spec:
  # Each coordinator has a name of its own. One address for all of them would lead to standbys too.
  clusterIP: None
  # The coordinators watch each other, and clients find the owner of the log by themselves, ready or not.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
  ports:
    - {name: grpc, port: 7440}
    - {name: http, port: 7441}

---
# Source: gavel/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gavel
  labels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
spec:
  serviceName: gavel
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
  template:
    metadata:
      labels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # SIGTERM begins an orderly end, and clients repeat their calls, so there is no preStop hook.
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: gavel, app.kubernetes.io/instance: gavel}
      initContainers:
        # A coordinator never makes a log by itself: one that finds none may have lost its memory. This makes the first one,
        # and none in place of a lost one.
        - name: log-init
          args:
            - log
            - init
            - --if-missing
            - --witness=/var/lib/witness
            - "etcd://gavel-etcd-0.gavel-etcd:2379,gavel-etcd-1.gavel-etcd:2379,gavel-etcd-2.gavel-etcd:2379/gavel?insecure=true"
          image: "gavel:dev"
          envFrom:
            - secretRef: {name: "gavel-databases"}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: witness, mountPath: /var/lib/witness}
      containers:
        - name: gavel
          args:
            - coordinator
            - "--data=etcd://gavel-etcd-0.gavel-etcd:2379,gavel-etcd-1.gavel-etcd:2379,gavel-etcd-2.gavel-etcd:2379/gavel?insecure=true"
            - --witness=/var/lib/witness
            - --grpc=0.0.0.0:7440
            - --http=0.0.0.0:7441
            - --advertise=$(POD_NAME).gavel:7440
            - "--resource=bank_a=env:BANK_A"
            - "--resource=bank_b=env:BANK_B"
            - --insecure
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: grpc, containerPort: 7440}
            - {name: http, containerPort: 7441}
          # A standby is ready too, or an update would wait for it forever. To gRPC's health service it is not, since
          # clients look there for the owner of the log.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
          # Before it answers, a coordinator reads its log.
          startupProbe:
            grpc: {port: 7440}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            grpc: {port: 7440}
            timeoutSeconds: 5
          resources: {"requests":{"cpu":"100m","memory":"128Mi"}}
          image: "gavel:dev"
          envFrom:
            - secretRef: {name: "gavel-databases"}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: witness, mountPath: /var/lib/witness}
  volumeClaimTemplates:
    # How far the log has come, as this coordinator has seen it: some hundred bytes, by which it notices that the log was
    # lost or set back. Never restore them together with the log.
    - metadata:
        name: witness
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
