/**
 * The pods that NetworkPolicies can name, indexed by label and by port name. A selection of pods is a bit set, so evaluating a selector
 * takes a few operations for each of its terms, however many pods it matches.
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

/** Bit `i` stands for the pod with the `i`th lowest address. */
export type Selection = bigint;

export interface PodIndex {
  readonly onNode: Selection;
  inNamespace(name: string): Selection;
  withLabels(selector: LabelRequirements): Selection;
  withNamespaceLabels(selector: LabelRequirements): Selection;
  /** The selected pods, in the order of their addresses. */
  list(selection: Selection): readonly PodAddress[];
  /** The pods that declare a port, given as `TCP/http`. */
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

/** Builds the index on first use, and each key's bit set when that key is first asked for. */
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

/** Each label is indexed as `key` and as `key=value`. A key can't contain `=`. */
function labelKeys(labels: Readonly<Record<string, string>> = {}): readonly string[] {
  return Object.entries(labels).flatMap(([key, value]) => [key, `${key}=${value}`]);
}

/** The result is negative for a negated term, so that it has the bits of all other pods. */
function matching(lookup: Lookup, { key, operator, values }: LabelRequirements[number]): Selection {
  if (operator === 'exists') return lookup(key);
  if (operator === 'missing') return ~lookup(key);
  const listed = [...values].reduce((selection, value) => selection | lookup(`${key}=${value}`), 0n);
  if (operator === 'notin') return ~listed;
  // Label selectors have no numeric comparisons.
  return operator === 'in' ? listed : 0n;
}

/**
 * One pod for each address, sorted by address. The status of a terminating pod may still name an address that a new pod has got, so the
 * new pod wins. This node's pods win over all others, because another node can report any address.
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

/** The addresses by which policies know a pod. A pod in its node's network counts as that node, and a finished pod has given up its own. */
export function podAddresses(pod: Pod): readonly string[] {
  const { podIP = '', podIPs = [{ ip: podIP }] } = pod.status ?? {};
  if (pod.spec.hostNetwork === true || isFinished(pod)) return [];
  return podIPs.map(({ ip }) => ip).filter((ip) => ipNumber(ip) !== undefined);
}

const knownPorts = new WeakMap<Pod, ReadonlyMap<string, number>>();

/** `TCP/http` → port number, for containers and sidecars. The first declaration of a name counts. */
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
