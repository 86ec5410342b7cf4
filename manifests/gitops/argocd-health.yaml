# Generated from argocd-health.lua: a merge patch for the ConfigMap argocd-cm (docs/gitops.md).
data:
  resource.customizations.health.stellar.org_StellarNode: |
    -- The health of a StellarNode for Argo CD. docs/gitops.md says how to install it.
    local status = obj.status or {}
    if status.observedGeneration ~= obj.metadata.generation then
      return { status = "Progressing", message = "the operator has not seen its spec yet" }
    end
    local holds, ready = {}, nil
    for _, condition in ipairs(status.conditions or {}) do
      if condition.type == "Ready" then ready = condition end
      if condition.status == "True" then holds[condition.type] = condition end
    end
    if holds.Stalled then
      return { status = "Degraded", message = holds.Stalled.message }
    end
    if holds.Reconciling then
      return { status = "Progressing", message = holds.Reconciling.message }
    end
    if holds.Ready then
      return { status = "Healthy", message = holds.Ready.message }
    end
    return { status = "Progressing", message = ready and ready.message or "it is not ready yet" }
