/**
 * Indexes the pods that NetworkPolicies can select, by label and by port name. A selection of pods is a bit set, so
 * evaluating a selector takes only a few bitwise operations per term, regardless of how many pods it matches.
 */
import { type LabelRequirements, type Namespace, type Pod, isFinished, isTerminating } from '@flotilla/api';
import { type IpFamily, ipFamilyOf, ipNumber } from '@flotilla/base';

export interface PodIndexInput {
  readonly namespaces: readonly Namespace[];
  /** All pods of the cluster. */
  readonly pods: readonly Pod[];
  readonly nodeName: string;
  readonly family: IpFamily;
}

/** A pod and its address of one IP family. */
export interface PodAddress {
  readonly pod: Pod;
  readonly address: bigint;
}

/** A set of pods, as a bit set. Bit `i` represents the pod at position `i` when all pods are sorted by address. */
export type Selection = bigint;

export interface PodIndex {
  readonly onNode: Selection;
  inNamespace(name: string): Selection;
  withLabels(selector: LabelRequirements): Selection;
  withNamespaceLabels(selector: LabelRequirements): Selection;
  /** Returns the selected pods, sorted by address. */
  list(selection: Selection): readonly PodAddress[];
  /** Returns the pods that declare a named port. `name` includes the protocol, such as `TCP/http`. */
  withPort(name: string): Selection;
  portNumber(pod: Pod, name: string): number | undefined;
}

export function indexPods(input: PodIndexInput): PodIndex {
  const all = addressOwners(input);
  const everything = (1n << BigInt(all.length)) - 1n;
  const namespaceLabels = new Map(input.namespaces.map(({ metadata }) => [metadata.name, metadata.labels]));
  const indexBy = (keysOf: (pod: Pod) => Iterable<string>) => createLookup(all, keysOf);
  const byLabel = indexBy(({ metadata }) => labelKeys(metadata.labels));
  const byNamespaceLabel = indexBy(({ metadata }) => labelKeys(namespaceLabels.get(metadata.namespace ?? '')));
  const select = (lookup: Lookup, selector: LabelRequirements): Selection =>
    selector.reduce((selection, term) => selection & matching(lookup, term), everything);
  return {
    onNode: indexBy(({ spec }) => [spec.nodeName ?? ''])(input.nodeName),
    inNamespace: indexBy(({ metadata }) => [metadata.namespace ?? '']),
    withLabels: (selector) => select(byLabel, selector),
    withNamespaceLabels: (selector) => select(byNamespaceLabel, selector),
    withPort: indexBy((pod) => namedPorts(pod).keys()),
    portNumber: (pod, name) => namedPorts(pod).get(name),
    list(selection) {
      const digits = selection.toString(2);
      const found: PodAddress[] = [];
      for (let at = digits.indexOf('1'); at >= 0; at = digits.indexOf('1', at + 1)) {
        const member = all[digits.length - 1 - at];
        if (member) found.push(member);
      }
      return found.reverse();
    },
  };
}

type Lookup = (key: string) => Selection;

/**
 * Returns a function that looks up the pods that have a given key. The index is built on the first lookup, and the bit
 * set of each key on the first lookup of that key.
 */
function createLookup(all: readonly PodAddress[], keysOf: (pod: Pod) => Iterable<string>): Lookup {
  let entries: Map<string, number[] | Selection> | undefined;
  const build = (): Map<string, number[]> => {
    const positions = new Map<string, number[]>();
    for (const [position, { pod }] of all.entries()) {
      for (const key of keysOf(pod)) {
        const others = positions.get(key);
        if (others) others.push(position);
        else positions.set(key, [position]);
      }
    }
    return positions;
  };
  return (key) => {
    entries ??= build();
    const entry = entries.get(key) ?? 0n;
    if (typeof entry === 'bigint') return entry;
    const selection = entry.reduce((bits, position) => bits | (1n << BigInt(position)), 0n);
    entries.set(key, selection);
    return selection;
  };
}

/**
 * Returns the index keys for a set of labels: `key` and `key=value` for each label. The two forms cannot collide,
 * because a label key cannot contain `=`.
 */
function labelKeys(labels: Readonly<Record<string, string>> = {}): readonly string[] {
  return Object.entries(labels).flatMap(([key, value]) => [key, `${key}=${value}`]);
}

/**
 * Returns the pods that match one selector term. For a negated term the result is a bitwise complement, and therefore a
 * negative bigint.
 */
function matching(lookup: Lookup, { key, operator, values }: LabelRequirements[number]): Selection {
  if (operator === 'exists') return lookup(key);
  if (operator === 'missing') return ~lookup(key);
  const listed = [...values].reduce((selection, value) => selection | lookup(`${key}=${value}`), 0n);
  if (operator === 'notin') return ~listed;
  // The remaining operators are numeric comparisons, which label selectors do not support, so they match no pod.
  return operator === 'in' ? listed : 0n;
}

/**
 * Returns the pod that owns each address, sorted by address. If two pods report the same address, a pod on this node
 * wins, because another node can report any address. Next, a pod that is not terminating wins, because a terminating
 * pod's status may still show an address that has been reassigned.
 */
function addressOwners({ pods, nodeName, family }: PodIndexInput): readonly PodAddress[] {
  const rank = (pod: Pod): number => (pod.spec.nodeName === nodeName ? 2 : 0) + (isTerminating(pod) ? 0 : 1);
  const owners = new Map<string, PodAddress>();
  for (const pod of pods) {
    const address = ipNumber(podAddresses(pod).find((ip) => ipFamilyOf(ip) === family) ?? '');
    if (address === undefined) continue;
    const rival = owners.get(String(address));
    if (!rival || rank(pod) >= rank(rival.pod)) owners.set(String(address), { pod, address });
  }
  return [...owners.values()].sort((a, b) => (a.address < b.address ? -1 : 1));
}

/**
 * Returns the IP addresses that identify a pod in NetworkPolicy rules. A `hostNetwork` pod has none because it counts
 * as its node, and a finished pod has none because its addresses have been released.
 */
export function podAddresses(pod: Pod): readonly string[] {
  const { podIP = '', podIPs = [{ ip: podIP }] } = pod.status ?? {};
  if (pod.spec.hostNetwork === true || isFinished(pod)) return [];
  return podIPs.map(({ ip }) => ip).filter((ip) => ipNumber(ip) !== undefined);
}

const knownPorts = new WeakMap<Pod, ReadonlyMap<string, number>>();

/**
 * Returns the named ports of a pod's containers and sidecars, as a map from keys such as `TCP/http` to port numbers. If
 * a name is declared twice, the first declaration wins.
 */
function namedPorts(pod: Pod): ReadonlyMap<string, number> {
  const known = knownPorts.get(pod);
  if (known) return known;
  const { containers, initContainers = [] } = pod.spec;
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always');
  const numbers = new Map<string, number>();
  for (const { name, protocol = 'TCP', containerPort } of [...containers, ...sidecars].flatMap(
    ({ ports = [] }) => ports,
  )) {
    if (name && !numbers.has(`${protocol}/${name}`)) numbers.set(`${protocol}/${name}`, containerPort);
  }
  knownPorts.set(pod, numbers);
  return numbers;
}
