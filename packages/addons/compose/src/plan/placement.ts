/** Translates Swarm placement constraints and preferences into a pod's affinity and topology spread constraints. */
import type { NodeSelectorRequirement, NodeSelectorTerm, PodSpec, StringMap } from '@flotilla/api';
import type { Placement } from '../stack-service/stack-service.ts';

/** The node label that corresponds to Swarm's manager role (`node.role == manager`). */
export const managerLabel = 'node-role.kubernetes.io/control-plane';

const architectures: StringMap = { x86_64: 'amd64', aarch64: 'arm64' };
const hostnameLabel = 'kubernetes.io/hostname';

interface PlacementContext {
  /** The labels that select the service's own pods. */
  readonly selector: StringMap;
  readonly hasManagers: boolean;
  readonly preferredNodes: readonly string[];
  /** If set, the labels of other pods with which this service's pods must share a node (required pod affinity). */
  readonly beside?: StringMap | undefined;
}

export function placementFields(placement: Placement, context: PlacementContext): Partial<PodSpec> {
  const { selector, hasManagers, preferredNodes, beside } = context;
  const term = nodeTerm(placement, hasManagers);
  const preferences = preferredNodes.map((name) => ({
    weight: 100,
    preference: { matchFields: [{ key: 'metadata.name', operator: 'In', values: [name] }] },
  }));
  const hasNodeAffinity = term !== undefined || preferences.length > 0;
  const labelSelector = { matchLabels: selector };
  const isAlone = placement.maxReplicasPerNode === 1;
  const spreadKeys = (placement.spread ?? []).flatMap((descriptor) => labelOf(descriptor) ?? []);
  return {
    ...((hasNodeAffinity || isAlone || beside) && {
      affinity: {
        ...(hasNodeAffinity && {
          nodeAffinity: {
            requiredDuringSchedulingIgnoredDuringExecution: term && { nodeSelectorTerms: [term] },
            preferredDuringSchedulingIgnoredDuringExecution: preferences.length > 0 ? preferences : undefined,
          },
        }),
        ...(beside && {
          podAffinity: {
            requiredDuringSchedulingIgnoredDuringExecution: [
              { labelSelector: { matchLabels: beside }, topologyKey: hostnameLabel },
            ],
          },
        }),
        ...(isAlone && {
          podAntiAffinity: {
            requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector, topologyKey: hostnameLabel }],
          },
        }),
      },
    }),
    topologySpreadConstraints: [...new Set([...spreadKeys, hostnameLabel])].map((topologyKey) => ({
      topologyKey,
      maxSkew: 1,
      whenUnsatisfiable: 'ScheduleAnyway',
      labelSelector,
    })),
  };
}

/** Converts placement constraints to a node selector term. Returns undefined if the constraints allow every node. */
export function nodeTerm({ constraints = [] }: Placement, hasManagers: boolean): NodeSelectorTerm | undefined {
  const terms = constraints.flatMap((constraint) => termOf(constraint, hasManagers) ?? []);
  const matchExpressions = terms.flatMap((term) => term.matchExpressions ?? []);
  const matchFields = terms.flatMap((term) => term.matchFields ?? []);
  return matchExpressions.length + matchFields.length === 0 ? undefined : { matchExpressions, matchFields };
}

export function placementProblems({ constraints = [], spread = [] }: Placement): readonly string[] {
  const known = 'node.id, node.hostname, node.role, node.platform.os, node.platform.arch or node.labels.KEY';
  return [
    ...constraints
      .filter((constraint) => termOf(constraint, true) === undefined)
      .map((constraint) => `the constraint "${constraint}" is not supported: compare ${known} with == or !=`),
    ...spread
      .filter((descriptor) => labelOf(descriptor) === undefined)
      .map((descriptor) => `can't spread over "${descriptor}": use node.labels.KEY`),
  ];
}

/**
 * Converts one Swarm constraint, such as `node.role == manager`, to a node selector term. Returns undefined if the
 * constraint is not supported.
 */
function termOf(constraint: string, hasManagers: boolean): NodeSelectorTerm | undefined {
  const [, left = '', comparison, right = ''] = /^([^=!]+)(==|!=)([^=!]+)$/.exec(constraint) ?? [];
  const [key, value, isEqual] = [left.trim(), right.trim(), comparison === '=='];
  const compare = (name: string, to = value): readonly NodeSelectorRequirement[] => [
    { key: name, operator: isEqual ? 'In' : 'NotIn', values: [to] },
  ];
  switch (key) {
    case 'node.id':
    case 'node.hostname':
      return { matchFields: compare('metadata.name', value.toLowerCase()) };
    case 'node.platform.os':
      return { matchExpressions: compare('kubernetes.io/os') };
    case 'node.platform.arch':
      return { matchExpressions: compare('kubernetes.io/arch', architectures[value]) };
    case 'node.role': {
      if (value !== 'manager' && value !== 'worker') return undefined;
      const wantsManager = (value === 'manager') === isEqual;
      // Ignore role constraints if no node has the manager label. A single-machine cluster has neither managers nor
      // workers, and runs the services meant for both.
      return hasManagers
        ? { matchExpressions: [{ key: managerLabel, operator: wantsManager ? 'Exists' : 'DoesNotExist' }] }
        : {};
    }
    default: {
      const label = labelOf(key);
      return label === undefined ? undefined : { matchExpressions: compare(label) };
    }
  }
}

function labelOf(descriptor: string): string | undefined {
  return /^(?:node|engine)\.labels\.(.+)$/.exec(descriptor)?.[1];
}
