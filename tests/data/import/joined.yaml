# A StatefulSet with stellar.org/join, as the webhook leaves it.
# Seeds and keys are made up.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quince
  namespace: stellar
  annotations:
    stellar.org/held: '{"strategy":{"rollingUpdate":{"partition":0},"type":"RollingUpdate"},"pods":{"list":"stellar-peers","container":"core","peerPort":11625,"commandPort":11626,"hasClaim":true,"addedVariable":true,"addedPort":true}}'
  labels:
    stellar.org/joined: stellar-peers
spec:
  serviceName: quince
  selector:
    matchLabels:
      app: quince
  template:
    metadata:
      labels:
        app: quince
        stellar.org/join: stellar-peers
        stellar.org/joined: stellar-peers
      annotations:
        stellar.org/protect: 'true'
        stellar.org/added: '{"list":"stellar-peers","container":"core","peerPort":11625,"commandPort":11626,"hasClaim":true,"addedVariable":true,"addedPort":true}'
    spec:
      containers:
      - name: core
        image: stellar/stellar-core:27.1.0
        volumeMounts:
        - name: disk
          mountPath: /var/lib/stellar
        - name: config
          mountPath: /config
        args:
        - run
        - --conf
        - /config/stellar-core.cfg
        - --console
        env:
        - name: KNOWN_PEERS
          valueFrom:
            configMapKeyRef:
              key: KNOWN_PEERS
              name: stellar-peers
              optional: true
        ports:
        - containerPort: 11625
          name: peer
          protocol: TCP
      - args:
        - health
        - --info-url
        - http://127.0.0.1:11626/info
        - --peer-port
        - '11625'
        - --node
        - stellar/quince
        - --peers
        - /etc/stellar/peers/peers.json
        - --cluster-domain
        - cluster.local
        - --alone
        command:
        - stellar-operator
        image: stellar-operator:0.1.0
        name: health
        ports:
        - containerPort: 11628
          name: stellar-health
          protocol: TCP
        resources:
          limits:
            cpu: 50m
            memory: 64Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: true
          runAsUser: 65532
          seccompProfile:
            type: RuntimeDefault
        volumeMounts:
        - mountPath: /etc/stellar/peers
          name: stellar-operator-peers
          readOnly: true
      volumes:
      - name: config
        configMap:
          name: quince
      - configMap:
          defaultMode: 420
          name: stellar-peers
          optional: true
        name: stellar-operator-peers
  volumeClaimTemplates:
  - metadata:
      name: disk
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
  updateStrategy:
    type: OnDelete
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: quince
  namespace: stellar
data:
  stellar-core.cfg: |
    NETWORK_PASSPHRASE="Orchard ; 2026"
    NODE_SEED="SAC65RSWGHSS4DZ2ZVFSP3BBENLL6MJRYZYQA7X4JMQQVTNAADMYKDS4 self"
    NODE_IS_VALIDATOR=true
    DATABASE="sqlite3:///var/lib/stellar/stellar.db"
    BUCKET_DIR_PATH="/var/lib/stellar/buckets"
    [QUORUM_SET]
    VALIDATORS=["$self","GAZ2BZDBFIRXGYOOO7EEGDBSBPLENT2QYXTQZHITKOPMJIKRVKKY4ALC","GDJXEEVOE4VLEKQCBU54NU2HQ53CJ443LUUV4D4HZDXJBBA3VABSCS5H","GDO3BPOXRFB2P6TTTHX5Z4UGPR4ULRXKYLXRHDZYTNG5UWG763CSYHQB"]
    [HISTORY.main]
    get="curl -sf https://archive.example.org/{0} -o {1}"
