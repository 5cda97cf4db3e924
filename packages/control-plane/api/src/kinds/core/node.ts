/**
 * Defines the Node kind. As in Kubernetes, Nodes are stored under the key prefix `minions`, which was their original
 * name.
 */
import { parseIpRange } from '@flotilla/base';
import { findCondition, isReady } from '../../conditions.ts';
import type { Node, NodeSpec, Taint } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { withRoundedLists } from '../../amounts.ts';
import { ageColumn, joinOrNone, nameColumn, none, textColumn, wideOnlyColumn } from '../../columns.ts';
import { duplicateField, forbidden, invalidField, type FieldError } from '../../field-error.ts';
import type { Column } from '../../kind.ts';
import { deepEqual } from '../../object-rules.ts';
import { taintEffects } from '../../pod/validation/scheduling.ts';
import { rangeErrors, rangeWarnings } from '../../validation/addresses.ts';
import { checkEach, requireOneOf, checkPositive, findRepeatedIndexes } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { proxySubresource } from './connections.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems, labelValueProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { amountErrors } from '../../validation/resource-names.ts';

const unknown = '<unknown>';
const rolePrefix = 'node-role.kubernetes.io/';

function statusText(node: Node): string {
  const word = isReady(node) ? 'Ready' : findCondition(node, 'Ready') ? 'NotReady' : 'Unknown';
  return node.spec.unschedulable === true ? `${word},SchedulingDisabled` : word;
}

function rolesText({ metadata }: Node): string {
  const roles = Object.entries(metadata.labels ?? {}).flatMap(([key, value]) => {
    if (key.startsWith(rolePrefix)) return key.slice(rolePrefix.length) || [];
    return key === 'kubernetes.io/role' && value !== '' ? [value] : [];
  });
  return joinOrNone([...new Set(roles)].sort());
}

function addressText({ status }: Node, type: string): string {
  return status?.addresses?.find((address) => address.type === type)?.address ?? none;
}

type InfoKey = 'osImage' | 'kernelVersion' | 'containerRuntimeVersion';

function infoText({ status }: Node, key: InfoKey): string {
  return status?.nodeInfo?.[key] || unknown;
}

const columns: readonly Column<Node>[] = [
  nameColumn,
  textColumn({ name: 'Status', description: 'Whether the node is ready and schedulable.' }, statusText),
  textColumn({ name: 'Roles', description: "The roles in the node's labels." }, rolesText),
  ageColumn,
  textColumn(
    { name: 'Version', description: 'Version of the kubelet.' },
    ({ status }) => status?.nodeInfo?.kubeletVersion ?? '',
  ),
  wideOnlyColumn(
    textColumn({ name: 'Internal-IP', description: "The node's IP address inside the cluster." }, (object) =>
      addressText(object, 'InternalIP'),
    ),
  ),
  wideOnlyColumn(
    textColumn({ name: 'External-IP', description: "The node's IP address outside the cluster." }, (object) =>
      addressText(object, 'ExternalIP'),
    ),
  ),
  wideOnlyColumn(
    textColumn({ name: 'OS-Image', description: 'Operating system.' }, (object) => infoText(object, 'osImage')),
  ),
  wideOnlyColumn(
    textColumn({ name: 'Kernel-Version', description: 'The kernel version and the CPU architecture.' }, (object) => {
      const { architecture = '' } = object.status?.nodeInfo ?? {};
      return `${infoText(object, 'kernelVersion')}${architecture === '' ? '' : ` (${architecture})`}`;
    }),
  ),
  wideOnlyColumn(
    textColumn({ name: 'Container-Runtime', description: 'The name and version of the container runtime.' }, (object) =>
      infoText(object, 'containerRuntimeVersion'),
    ),
  ),
];

function validateTaint({ key, value = '', effect }: Taint, path: string): readonly FieldError[] {
  const problems = labelValueProblems(value);
  return [
    ...invalidAll(`${path}.key`, key, qualifiedNameProblems(key)),
    ...(problems.length === 0 ? [] : [invalidField(`${path}.value`, value, problems.join(';'))]),
    ...requireOneOf(`${path}.effect`, effect, taintEffects),
  ];
}

/** Validates `spec.taints`. As in Kubernetes, the errors have the field path `metadata.taints`. */
function validateTaints({ spec }: Node): readonly FieldError[] {
  const path = 'metadata.taints';
  const again = findRepeatedIndexes(spec.taints, ({ key, effect }) => `${key}:${effect}`);
  return checkEach(spec.taints, path, (taint, at, index) => [
    ...validateTaint(taint, at),
    ...(again.has(index) ? [duplicateField(at, taint, 'taints must be unique by key and effect pair')] : []),
  ]);
}

function validateResources({ status }: Node): readonly FieldError[] {
  return (['capacity', 'allocatable'] as const).flatMap((list) =>
    Object.entries(status?.[list] ?? {}).flatMap(([name, amount]) =>
      amountErrors(`status.${list}.${name}`, name, amount),
    ),
  );
}

function validateNode(node: Node): readonly FieldError[] {
  const { podCIDRs = [] } = node.spec;
  const families = podCIDRs.map((cidr) => parseIpRange(cidr)?.family);
  return [
    ...validateTaints(node),
    ...validateResources(node),
    ...checkPositive('nodeSwapStatus.capacity', node.status?.nodeInfo?.swap?.capacity),
    ...checkEach(podCIDRs, 'spec.podCIDRs', (cidr, at) => rangeErrors(at, cidr)),
    ...(podCIDRs.length > 2 || (podCIDRs.length === 2 && families[0] === families[1])
      ? [invalidField('spec.podCIDRs', podCIDRs, 'may specify no more than one CIDR for each IP family')]
      : []),
  ];
}

function validateNodeStatus(node: Node): readonly FieldError[] {
  const again = findRepeatedIndexes(node.status?.addresses, ({ type, address }) => `${type} ${address}`);
  return [
    ...validateResources(node),
    ...checkEach(node.status?.addresses, 'status.addresses', (address, at, index) =>
      again.has(index) ? [duplicateField(at, address)] : [],
    ),
  ];
}

/**
 * Validates an update of a Node. `podCIDRs` and `providerID` are immutable once they are set, and `externalID` can
 * never change.
 */
function validateNodeUpdate(object: Node, { spec: old }: Node): readonly FieldError[] {
  const { podCIDRs = [], providerID = '', externalID } = object.spec;
  return [
    ...validateNode(object),
    ...((old.podCIDRs ?? []).length > 0 && !deepEqual(old.podCIDRs, podCIDRs)
      ? [forbidden('spec.podCIDRs', 'node updates may not change podCIDR except from "" to valid')]
      : []),
    ...((old.providerID ?? '') !== '' && old.providerID !== providerID
      ? [invalidField('spec.providerID', null, `field cannot be ${providerID ? 'modified' : 'cleared'} once set`)]
      : []),
    ...(externalID === old.externalID ? [] : [forbidden('spec.externalID', 'may not be updated')]),
  ];
}

/**
 * Makes `podCIDR` equal to the first item of `podCIDRs`. If both are set and differ, `podCIDR` wins, because the client
 * presumably supports only that older field.
 */
function withBothRanges(spec: NodeSpec): NodeSpec {
  const { podCIDR = '', podCIDRs = [] } = spec;
  const [first = ''] = podCIDRs;
  if (podCIDR === first) return spec;
  return podCIDR === '' ? { ...spec, podCIDR: first } : { ...spec, podCIDRs: [podCIDR] };
}

/** Allocatable resources default to the node's capacity. */
function defaultNodeStatus(node: Node): Node {
  if (!node.status) return node;
  const status = withRoundedLists(node.status, 'capacity', 'allocatable');
  const { allocatable = status.capacity } = status;
  return { ...node, status: { ...status, ...(allocatable && { allocatable }) } };
}

/** Drops the fields for dynamic kubelet configuration, as Kubernetes does since that feature was removed. */
function withoutKubeletConfig(node: Node): Node {
  const { configSource: _source, ...spec } = node.spec;
  const { config: _config, ...status } = node.status ?? {};
  return { ...node, spec, ...(node.status && { status }) };
}

export const nodes = defineKind<Node>({
  group: '',
  version: 'v1',
  kind: 'Node',
  plural: 'nodes',
  shortNames: ['no'],
  namespaced: false,
  model: loadModel('core/v1', 'Node'),
  storagePrefix: '/registry/minions/',
  nameRule: dnsSubdomainProblems,
  fieldSelectors: { 'spec.unschedulable': ({ spec }) => String(spec.unschedulable ?? false) },
  columns,
  subresources: [proxySubresource('NodeProxyOptions')],
  defaults: (object) => ({ ...object, spec: withBothRanges(object.spec) }),
  statusDefaults: defaultNodeStatus,
  validate: validateNode,
  validateUpdate: validateNodeUpdate,
  validateStatusUpdate: validateNodeStatus,
  // The status is kept on create, because a kubelet registers its Node with a status.
  isCreatedWithStatus: true,
  strategy: {
    prepareForCreate: withoutKubeletConfig,
    prepareForUpdate: withoutKubeletConfig,
    prepareForStatusUpdate: withoutKubeletConfig,
  },
  warnings: ({ spec }) => checkEach(spec.podCIDRs, 'spec.podCIDRs', (cidr, at) => rangeWarnings(at, cidr)),
});
