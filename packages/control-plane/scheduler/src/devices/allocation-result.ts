/** Turns the allocator's choices for one claim into the claim's `status.allocation`. */
import { randomUUID } from 'node:crypto';
import { type NodeSelector, type NodeSelectorTerm, formatQuantity, type resourceV1 as v1 } from '@flotilla/api';
import { type Choice, appliesTo } from './allocator.ts';

function resultOf({ device: { pool, spec }, consumption, alternative }: Choice): v1.DeviceRequestAllocationResult {
  const { adminAccess, tolerations } = alternative.request;
  const { bindingConditions, bindingFailureConditions } = spec;
  const isShare = spec.allowMultipleAllocations === true;
  const consumed = isShare ? [...consumption].map(([name, amount]) => [name, formatQuantity(amount)] as const) : [];
  return {
    request: alternative.name,
    driver: pool.driver,
    pool: pool.name,
    device: spec.name,
    ...(adminAccess === true && { adminAccess }),
    ...(tolerations && { tolerations }),
    ...(bindingConditions && { bindingConditions }),
    ...(bindingFailureConditions && { bindingFailureConditions }),
    ...(isShare && { shareID: randomUUID() }),
    ...(consumed.length > 0 && { consumedCapacity: Object.fromEntries(consumed) }),
  };
}

/** Returns the configurations of the chosen classes, followed by those of the claim that apply to a chosen request. */
function configOf(claim: v1.DeviceClaim, choices: readonly Choice[]): readonly v1.DeviceAllocationConfiguration[] {
  const chosen = [...new Set(choices.map(({ alternative }) => alternative))];
  const ofClasses = [...new Set(chosen.map(({ deviceClass }) => deviceClass))].flatMap((deviceClass) => {
    const requests = chosen.filter((one) => one.deviceClass === deviceClass).map(({ name }) => name);
    return (deviceClass.spec.config ?? []).map((config) => ({ ...config, source: 'FromClass' as const, requests }));
  });
  const ofClaim = (claim.config ?? [])
    .filter(({ requests }) => !requests?.length || chosen.some(({ name }) => appliesTo(requests, name)))
    .map((config) => ({ ...config, source: 'FromClaim' as const }));
  return [...ofClasses, ...ofClaim].map(({ requests, ...config }) =>
    chosen.every(({ name }) => appliesTo(requests, name)) ? config : { ...config, requests },
  );
}

/** Returns the selector of the nodes that can use all chosen devices, or undefined if every node can. */
function nodeSelectorOf(choices: readonly Choice[], node: string): NodeSelector | undefined {
  if (choices.some(({ device }) => device.reach.nodeName || device.spec.bindsToNode === true)) {
    return { nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [node] }] }] };
  }
  // Validation allows exactly one term in the selector of a slice or a device.
  const terms = choices.flatMap(({ device }) => device.reach.nodeSelector?.nodeSelectorTerms ?? []);
  const term: NodeSelectorTerm = Object.fromEntries(
    (['matchExpressions', 'matchFields'] as const).flatMap((field) => {
      const distinct = new Map(terms.flatMap((one) => one[field] ?? []).map((one) => [JSON.stringify(one), one]));
      return distinct.size === 0 ? [] : [[field, [...distinct.values()]]];
    }),
  );
  return Object.keys(term).length === 0 ? undefined : { nodeSelectorTerms: [term] };
}

export function allocationResult(claim: v1.DeviceClaim, choices: readonly Choice[], node: string): v1.AllocationResult {
  const [config, nodeSelector] = [configOf(claim, choices), nodeSelectorOf(choices, node)];
  return {
    devices: { results: choices.map(resultOf), ...(config.length > 0 && { config }) },
    ...(nodeSelector && { nodeSelector }),
  };
}
