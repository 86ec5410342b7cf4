-- The health of a StellarNode for Argo CD. docs/gitops.md says how to install it.
local status = obj.status or {}
if status.observedGeneration ~= obj.metadata.generation then
  return { status = "Progressing", message = "waiting for the operator to observe the latest spec" }
end
local trueConditions, ready = {}, nil
for _, condition in ipairs(status.conditions or {}) do
  if condition.type == "Ready" then ready = condition end
  if condition.status == "True" then trueConditions[condition.type] = condition end
end
if trueConditions.Stalled then
  return { status = "Degraded", message = trueConditions.Stalled.message }
end
if trueConditions.Reconciling then
  return { status = "Progressing", message = trueConditions.Reconciling.message }
end
if trueConditions.Ready then
  return { status = "Healthy", message = trueConditions.Ready.message }
end
return { status = "Progressing", message = ready and ready.message or "waiting for the StellarNode to become Ready" }
