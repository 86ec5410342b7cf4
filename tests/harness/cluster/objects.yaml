# The objects of every cluster: nodes, and a default storage class whose provisioner is our part of the kubelet.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: test.stellar.org/kubelet
allowVolumeExpansion: true
volumeBindingMode: Immediate
---
apiVersion: v1
kind: Node
metadata:
  name: node-1
  annotations:
    kwok.x-k8s.io/node: fake
  labels:
    kubernetes.io/hostname: node-1
    kubernetes.io/os: linux
    topology.kubernetes.io/zone: zone-1
---
apiVersion: v1
kind: Node
metadata:
  name: node-2
  annotations:
    kwok.x-k8s.io/node: fake
  labels:
    kubernetes.io/hostname: node-2
    kubernetes.io/os: linux
    topology.kubernetes.io/zone: zone-2
---
apiVersion: v1
kind: Node
metadata:
  name: node-3
  annotations:
    kwok.x-k8s.io/node: fake
  labels:
    kubernetes.io/hostname: node-3
    kubernetes.io/os: linux
    topology.kubernetes.io/zone: zone-3
---
apiVersion: v1
kind: Node
metadata:
  name: node-4
  annotations:
    kwok.x-k8s.io/node: fake
  labels:
    kubernetes.io/hostname: node-4
    kubernetes.io/os: linux
    topology.kubernetes.io/zone: zone-4
