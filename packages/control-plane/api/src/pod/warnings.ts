/** The API warnings that a client receives when it writes a pod or a pod template. */
import type { Container, KubeObject, PodSpec, PodTemplateSpec } from '../object.ts';
import { getOwnEntry } from '../object-rules.ts';
import { ipWarnings } from '../validation/addresses.ts';
import { checkEach, findRepeatedIndexes } from '../validation/checks.ts';
import {
  fractionalByteWarnings,
  hostNameWarnings,
  nodeLabelWarnings,
  nodeLabelsWarnings,
  nodeTermWarnings,
  applicableWarnings,
} from '../validation/warnings.ts';
import { claimSpecWarnings } from '../volume/claim-spec.ts';
import { sourceWarnings } from '../volume/sources.ts';
import { profileAnnotationWarnings } from './profile-annotations.ts';

const required = 'requiredDuringSchedulingIgnoredDuringExecution';
const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';

const deadAnnotations: Readonly<Record<string, string>> = {
  'scheduler.alpha.kubernetes.io/critical-pod': 'non-functional in v1.16+; use the "priorityClassName" field instead',
  'security.alpha.kubernetes.io/sysctls': 'non-functional in v1.11+; use the "sysctls" field instead',
  'security.alpha.kubernetes.io/unsafe-sysctls': 'non-functional in v1.11+; use the "sysctls" field instead',
};

/**
 * Returns the warnings for a pod or pod template.
 * @param prefix the field path of the template with a trailing dot, or the empty string for a pod.
 */
export function podWarnings({ metadata, spec }: PodTemplateSpec, prefix: string): readonly string[] {
  if (!spec) return [];
  const path = `${prefix}spec`;
  const containers = [
    ...checkEach(spec.initContainers, `${path}.initContainers`, placed),
    ...checkEach(spec.containers, `${path}.containers`, placed),
  ];
  const ports = containers.flatMap(({ item, at }) => checkEach(item.ports, `${at}.ports`, placed));
  return [
    ...placementWarnings(spec, path),
    ...Object.keys(metadata?.annotations ?? {}).flatMap((key) => {
      const advice = getOwnEntry(deadAnnotations, key);
      return advice === undefined ? [] : [`${prefix}metadata.annotations[${key}]: ${advice}`];
    }),
    ...profileAnnotationWarnings({ metadata, spec }, `${prefix}metadata.annotations`),
    ...checkEach(spec.volumes, `${path}.volumes`, (volume, at) => [
      ...sourceWarnings(volume, at),
      ...claimSpecWarnings(volume.ephemeral?.volumeClaimTemplate?.spec, `${at}.ephemeral.volumeClaimTemplate.spec`),
    ]),
    ...listWarnings(spec, path),
    ...applicableWarnings([
      (spec.terminationGracePeriodSeconds ?? 0) < 0,
      `${path}.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1`,
    ]),
    ...fractionalByteWarnings(`${path}.overhead`, spec.overhead),
    ...containers.flatMap(({ item, at }) => containerWarnings(item, at)),
    ...ports.flatMap(hostIpWarnings),
    ...portNumberWarnings(ports),
    ...portNameWarnings(ports),
  ];
}

/**
 * Builds the `warnings` function of a workload kind. Warnings are returned only when the object is created or its spec
 * changes.
 * @param path the field path of the pod template.
 */
export function workloadWarnings<T extends KubeObject>(
  path: string,
  templateOf: (object: T) => PodTemplateSpec | undefined,
  { namesPods }: { readonly namesPods: boolean },
): (object: T, old: T | undefined) => readonly string[] {
  return (object, old) => {
    if (old && old.metadata.generation === object.metadata.generation) return [];
    const template = templateOf(object);
    return [
      ...(namesPods && !old ? hostNameWarnings(object, 'Pod names and hostnames') : []),
      ...(template ? podWarnings(template, `${path}.`) : []),
    ];
  };
}

interface Placed<T> {
  readonly item: T;
  readonly at: string;
}

function placed<T>(item: T, at: string): readonly Placed<T>[] {
  return [{ item, at }];
}

function placementWarnings(
  { nodeSelector, affinity = {}, topologySpreadConstraints }: PodSpec,
  path: string,
): readonly string[] {
  const { nodeAffinity: ofNodes } = affinity;
  const atNodes = `${path}.affinity.nodeAffinity`;
  return [
    ...nodeLabelsWarnings(`${path}.nodeSelector`, nodeSelector),
    ...checkEach(ofNodes?.[required]?.nodeSelectorTerms, `${atNodes}.${required}.nodeSelectorTerms`, nodeTermWarnings),
    ...checkEach(ofNodes?.[preferred], `${atNodes}.${preferred}`, ({ preference }, at) =>
      nodeTermWarnings(preference, `${at}.preference`),
    ),
    ...checkEach(topologySpreadConstraints, `${path}.topologySpreadConstraints`, (constraint, at) => [
      ...nodeLabelWarnings(`${at}.topologyKey`, constraint.topologyKey),
      ...selectorWarnings(constraint, at),
    ]),
    ...(['podAffinity', 'podAntiAffinity'] as const).flatMap((name) => [
      ...checkEach(affinity[name]?.[required], `${path}.affinity.${name}.${required}`, selectorWarnings),
      ...checkEach(affinity[name]?.[preferred], `${path}.affinity.${name}.${preferred}`, ({ podAffinityTerm }, at) =>
        selectorWarnings(podAffinityTerm, `${at}.podAffinityTerm`),
      ),
    ]),
  ];
}

function selectorWarnings(
  { labelSelector }: { readonly labelSelector?: object | undefined },
  path: string,
): readonly string[] {
  return labelSelector ? [] : [`${path}.labelSelector: a null labelSelector results in matching no pod`];
}

function listWarnings({ hostAliases, imagePullSecrets, dnsConfig }: PodSpec, path: string): readonly string[] {
  const repeatedIps = findRepeatedIndexes(hostAliases, ({ ip }) => ip);
  const repeatedNames = findRepeatedIndexes(imagePullSecrets, ({ name = '' }) => name);
  return [
    ...checkEach(hostAliases, `${path}.hostAliases`, ({ ip }, at, index) => [
      ...applicableWarnings([repeatedIps.has(index), `${at}.ip: duplicate ip "${ip}"`]),
      ...ipWarnings(`${at}.ip`, ip),
    ]),
    ...checkEach(dnsConfig?.nameservers, `${path}.dnsConfig.nameservers`, (ip, at) => ipWarnings(at, ip)),
    ...checkEach(imagePullSecrets, `${path}.imagePullSecrets`, ({ name = '' }, at, index) =>
      applicableWarnings(
        [repeatedNames.has(index), `${at}.name: duplicate name ${JSON.stringify(name)}`],
        [name === '', `${at}.name: invalid empty name ""`],
      ),
    ),
  ];
}

function containerWarnings({ resources, env }: Container, path: string): readonly string[] {
  const repeatedNames = findRepeatedIndexes(env, ({ name }) => name);
  return [
    ...fractionalByteWarnings(`${path}.resources.limits`, resources?.limits),
    ...fractionalByteWarnings(`${path}.resources.requests`, resources?.requests),
    ...checkEach(env, `${path}.env`, ({ name, value = '' }, at, index) => {
      // A duplicate environment variable that extends its earlier definition, such as `PATH=$(PATH):/opt`, gets no
      // warning.
      const reference = `$(${name})`;
      if (!repeatedNames.has(index) || (value !== reference && value.includes(reference))) return [];
      return [`${at}: hides previous definition of ${JSON.stringify(name)}, which may be dropped when using apply`];
    }),
  ];
}

type Port = NonNullable<Container['ports']>[number];

/** Pairs each duplicate port with the first port that has the same key. Ports with an empty key are ignored. */
function withFirstOfKey(
  ports: readonly Placed<Port>[],
  keyOf: (port: Port) => string,
): readonly (readonly [Placed<Port>, Placed<Port>])[] {
  const firsts = new Map<string, Placed<Port>>();
  return ports.flatMap((port) => {
    const key = keyOf(port.item);
    const first = firsts.get(key);
    if (first) return [[port, first] as const];
    if (key !== '') firsts.set(key, port);
    return [];
  });
}

function hostIpWarnings({ item, at }: Placed<Port>): readonly string[] {
  const { name = '', hostPort, containerPort, protocol, hostIP } = item;
  if (!hostIP || hostPort) return [];
  const port = `{Name:${name} HostPort:0 ContainerPort:${containerPort} Protocol:${protocol} HostIP:${hostIP}}`;
  return [`${at}: hostIP set without hostPort: ${port}`];
}

function portNumberWarnings(ports: readonly Placed<Port>[]): readonly string[] {
  return withFirstOfKey(ports, ({ containerPort, protocol }) => `${containerPort}/${protocol}`).flatMap(
    ([port, first]) => {
      const clash = clashOf(port.item, first.item);
      return clash === undefined ? [] : [`${port.at}: ${clash} port definition with ${first.at}`];
    },
  );
}

function clashOf(
  { hostIP = '', hostPort = 0 }: Port,
  { hostIP: otherIp = '', hostPort: otherPort = 0 }: Port,
): string | undefined {
  if (hostIP === otherIp && hostPort === otherPort) return 'duplicate';
  if (hostPort === 0 || otherPort === 0) return 'overlapping';
  return hostPort === otherPort && (hostIP === '' || otherIp === '') ? 'dangerously ambiguous' : undefined;
}

function portNameWarnings(ports: readonly Placed<Port>[]): readonly string[] {
  return withFirstOfKey(ports, ({ name = '' }) => name).map(
    ([{ item, at }, first]) =>
      `${at}: duplicate port name "${item.name}" with ${first.at}, services and probes that select ports by name will use ${first.at}`,
  );
}
