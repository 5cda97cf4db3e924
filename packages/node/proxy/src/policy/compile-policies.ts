/**
 * Compiles each NetworkPolicy that selects a pod of this node to the rules that accept its allowed traffic, for one IP family. A policy
 * is compiled once, however many pods it selects.
 */
import { type NetworkPolicy, labelSelectorText, compileLabelSelector } from '@flotilla/api';
import { type Pacer, createPacer, systemClock } from '@flotilla/base';
import type { Part } from '../nftables/ruleset.ts';
import {
  type Direction,
  type ParsedPorts,
  type ParsedRule,
  directions,
  isolatesDirection,
  parseRules,
} from './parsed-policy.ts';
import { type PodIndex, type PodIndexInput, type Selection, indexPods } from './pod-index.ts';
import { type AddressList, type Rule, type RuleBuilder, acceptAll, createRuleBuilder } from './rule-builder.ts';

export interface PolicyInput extends PodIndexInput {
  readonly policies: readonly NetworkPolicy[];
}

export interface CompiledPolicy {
  readonly policy: NetworkPolicy;
  /** The pods on this node that the policy's `podSelector` selects. */
  readonly subjects: Selection;
  /**
   * The rules that accept the traffic which the policy allows. Undefined if the policy does not fit within
   * `namespaceSizeMax`; the policy then isolates its pods and allows nothing.
   */
  readonly allowance: Allowance | undefined;
}

export interface Allowance {
  /**
   * The nftables rules for ingress and for egress. Each direction has at most one rule, which jumps to a chain if more
   * are needed.
   */
  readonly rules: Readonly<Record<Direction, readonly Rule[]>>;
  /** The chains and sets that `rules` refers to, indexed by a key that identifies their content. */
  readonly parts: ReadonlyMap<string, Part>;
}

export interface CompiledPolicies {
  readonly input: PolicyInput;
  readonly index: PodIndex;
  /** Maps each namespace to its policies that select at least one pod on this node. */
  readonly byNamespace: ReadonlyMap<string, readonly CompiledPolicy[]>;
  /** The pods that at least one ingress or egress rule selects as a peer. */
  readonly peers: Selection;
  /** The nftables chains and sets of all policies, indexed by a key that identifies their content. */
  readonly parts: ReadonlyMap<string, Part>;
}

/**
 * Maximum number of nftables rules and set elements for the NetworkPolicies of one namespace. It is enough for the
 * addresses and ports of the largest object that the API server can store, but not for thousands of selectors that each
 * match thousands of different pods.
 */
export const namespaceSizeMax = 200_000;

/**
 * Compiles the NetworkPolicies that select pods on this node into nftables rules, oldest policy first.
 * @param previous the result of the previous compilation. Its unchanged parts are reused, so that the table update can
 *   skip them.
 */
export async function compilePolicies(input: PolicyInput, previous?: CompiledPolicies): Promise<CompiledPolicies> {
  const index = indexPods(input);
  const parts = new Map<string, Part>();
  const shared: Shared = {
    input,
    index,
    parts,
    previous,
    peers: 0n,
    identities: new Map(),
    pace: createPacer(systemClock),
  };
  const byNamespace = new Map<string, CompiledPolicy[]>();
  const sizes = new Map<string, NamespaceSize>();
  for (const policy of input.policies.toSorted(olderFirst)) {
    const { namespace = '' } = policy.metadata;
    const local = index.onNode & index.inNamespace(namespace);
    const subjects = local === 0n ? 0n : local & index.withLabels(compileLabelSelector(policy.spec.podSelector ?? {}));
    if (subjects === 0n) continue;
    const [compiled, size] = [
      byNamespace.get(namespace) ?? [],
      sizes.get(namespace) ?? { keys: new Set<string>(), total: 0 },
    ];
    byNamespace.set(namespace, compiled);
    sizes.set(namespace, size);
    compiled.push({ policy, subjects, allowance: await compileAllowance(policy, size, shared) });
  }
  return { input, index, byNamespace, peers: shared.peers, parts };
}

function olderFirst({ metadata: a }: NetworkPolicy, { metadata: b }: NetworkPolicy): number {
  return `${a.creationTimestamp} ${a.name}` < `${b.creationTimestamp} ${b.name}` ? -1 : 1;
}

/** The state that all policies share during one call of `compilePolicies`. */
interface Shared {
  readonly input: PolicyInput;
  readonly index: PodIndex;
  readonly previous: CompiledPolicies | undefined;
  readonly parts: Map<string, Part>;
  /**
   * The key is a namespace plus a set of selected pods. The value is the text of the first selectors that selected that
   * set. Rules of the namespace that select the same pods then share one nftables set.
   */
  readonly identities: Map<string, string>;
  peers: Selection;
  /** Yields to the event loop from time to time, so that a long compilation does not block other work. */
  readonly pace: Pacer;
}

interface NamespaceSize {
  /** The keys of the chains and sets whose size is already included in `total`. */
  readonly keys: Set<string>;
  total: number;
}

async function compileAllowance(
  policy: NetworkPolicy,
  size: NamespaceSize,
  shared: Shared,
): Promise<Allowance | undefined> {
  const parts = new Map<string, Part>();
  const builder = createRuleBuilder(shared.input.family, (key, make) => {
    const part = shared.parts.get(key) ?? shared.previous?.parts.get(key) ?? make();
    for (const known of [parts, shared.parts]) known.set(key, part);
    if (!size.keys.has(key)) size.total += partSize(part);
    size.keys.add(key);
  });
  const mayContinue = async (): Promise<boolean> => {
    await shared.pace();
    return size.total <= namespaceSizeMax;
  };
  const rules: Record<Direction, readonly Rule[]> = { ingress: [], egress: [] };
  for (const direction of directions.filter((one) => isolatesDirection(policy, one))) {
    if (!(await mayContinue())) return undefined;
    const compiler = createDirectionCompiler({ policy, direction, builder, shared });
    for (const rule of parseRules(policy, direction, shared.input.family)) {
      if (!(await mayContinue())) return undefined;
      compiler.add(rule);
    }
    const lines: (readonly Rule[])[] = [];
    for (const some of compiler.finish()) {
      if (!(await mayContinue())) return undefined;
      lines.push(some);
    }
    rules[direction] = builder.group(lines.flat());
  }
  return (await mayContinue()) ? { rules, parts } : undefined;
}

function partSize({ chains, elements }: Part): number {
  return [...chains.values()].reduce((sum, lines) => sum + lines.length, elements.length);
}

interface DirectionInput {
  readonly policy: NetworkPolicy;
  readonly direction: Direction;
  readonly builder: RuleBuilder;
  readonly shared: Shared;
}

interface DirectionCompiler {
  add(rule: ParsedRule): void;
  /** Yields the nftables rules for each list of peers. */
  finish(): Iterable<readonly Rule[]>;
}

/**
 * Creates the compiler for the ingress or the egress rules of one policy. It merges rules that have the same peers, so
 * that each list of peers is written only once.
 */
function createDirectionCompiler({ policy, direction, builder, shared }: DirectionInput): DirectionCompiler {
  const { index, identities } = shared;
  const { namespace = '' } = policy.metadata;
  const byPeers = new Map<string, { readonly peers: AddressList | undefined; readonly ports: Map<string, Rule> }>();
  const podLists = new Map<string, AddressList>();
  const namedPorts = new Map<string, readonly Rule[]>();

  /**
   * Returns the rules that accept a named port. The name is resolved separately for each destination pod, from that
   * pod's container ports.
   */
  const acceptNamed = (portName: string): readonly Rule[] => {
    const known = namedPorts.get(portName);
    if (known) return known;
    const declaring = index.withPort(portName);
    const selection = direction === 'egress' ? declaring : declaring & index.onNode & index.inNamespace(namespace);
    const destinations = index
      .list(selection)
      .map(({ pod, address }) => ({ address, port: index.portNumber(pod, portName) ?? 0 }));
    const [protocol = ''] = portName.split('/');
    const identity = `port ${portName} ${direction === 'egress' ? '' : namespace}`;
    const rules = builder.group(builder.acceptDestinations(protocol, destinations, identity));
    namedPorts.set(portName, rules);
    return rules;
  };
  const acceptPorts = ({ numbered, named }: ParsedPorts): readonly Rule[] => [
    ...[...numbered].flatMap(([protocol, ranges]) => builder.acceptPorts(protocol, ranges)),
    ...named.flatMap(acceptNamed),
  ];
  const selectedPeers = ({ selectors }: ParsedRule): AddressList | undefined => {
    let selection = 0n;
    for (const { namespaces, pods } of selectors) {
      selection |=
        index.withLabels(pods) & (namespaces ? index.withNamespaceLabels(namespaces) : index.inNamespace(namespace));
    }
    if (selection === 0n) return undefined;
    shared.peers |= selection;
    // The bit set of selected pods is converted to a string key because a Map hashes a bigint by its lowest bits only,
    // which would cause many collisions.
    const key = `${namespace} ${selection.toString(32)}`;
    const known = podLists.get(key);
    if (known) return known;
    const identity = identities.get(key) ?? selectorsText(selectors, namespace);
    identities.set(key, identity);
    const list = builder.podList(
      index.list(selection).map(({ address }) => address),
      identity,
    );
    podLists.set(key, list);
    return list;
  };
  const allow = (peers: AddressList | undefined, rules: readonly Rule[]): void => {
    const key = peers?.key ?? 'all';
    const entry = byPeers.get(key) ?? { peers, ports: new Map<string, Rule>() };
    byPeers.set(key, entry);
    for (const rule of rules) entry.ports.set(rule.text, rule);
  };

  return {
    add(rule) {
      const selected = selectedPeers(rule);
      const hasBlocks = rule.blocks?.length !== 0;
      if (!selected && !hasBlocks) return;
      const listed = rule.ports ? acceptPorts(rule.ports) : [acceptAll];
      const ports = selected && hasBlocks ? builder.group(listed) : listed;
      if (selected) allow(selected, ports);
      if (hasBlocks) allow(rule.blocks && builder.rangeList(rule.blocks), ports);
    },
    *finish() {
      for (const { peers, ports } of byPeers.values()) {
        const rules = [...ports.values()];
        yield peers ? builder.restrict(direction === 'ingress' ? 'saddr' : 'daddr', peers, rules) : rules;
      }
    },
  };
}

/**
 * Serializes peer selectors to a string. Two rules with the same string select the same pods, even if their policies
 * are in different namespaces.
 */
function selectorsText(selectors: ParsedRule['selectors'], ownNamespace: string): string {
  return JSON.stringify(
    selectors.map(({ namespaces, pods }) => [
      namespaces ? [labelSelectorText(namespaces)] : ownNamespace,
      labelSelectorText(pods),
    ]),
  );
}
