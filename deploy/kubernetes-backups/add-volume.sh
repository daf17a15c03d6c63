#!/bin/sh
# Replaces a StatefulSet that has no backup volume, in kubectl's current namespace. The cluster keeps serving.
#   add-volume.sh MANIFEST [PATCH...]
# Name the patches that you have applied, such as deploy/kubernetes-login/members-patch.yaml.
set -eu

manifest=${1:?usage: add-volume.sh MANIFEST [PATCH...]}
shift
grep -q '# replicas: N' "$manifest" || { echo "$manifest lacks the line '# replicas: N'" >&2 && exit 2; }
size=$(kubectl get statefulset coordinator --output 'jsonpath={.spec.replicas}')
await_all() {
    for each in $(seq 0 $((size - 1))); do
        kubectl wait "pod/coordinator-$each" --for=create --timeout=10m
        kubectl wait "pod/coordinator-$each" --for=condition=Ready --timeout=10m
    done
}
kubectl apply --dry-run=client --filename "$manifest"
await_all

# Volume claim templates are immutable. The new StatefulSet adopts the pods, and must have their number at once.
kubectl delete statefulset coordinator --cascade=orphan
sed "s/# replicas: N/replicas: $size/" "$manifest" | kubectl apply --filename -
# Otherwise, the next `kubectl apply` would reset the size to 1.
kubectl apply set-last-applied --filename "$manifest"
for patch; do
    kubectl patch statefulset coordinator --patch-file "$patch"
done

# The controller cannot add a volume to a pod, and does not get past the first pod that lacks one.
for number in $(seq 0 $((size - 1))); do
    kubectl delete pod "coordinator-$number"
    await_all
done
