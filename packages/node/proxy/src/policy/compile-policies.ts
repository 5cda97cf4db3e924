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
  /** The pods of this node that the policy selects. */
  readonly subjects: Selection;
  /** Undefined if the policy does not fit within `namespaceSizeMax`. It then isolates its pods, and allows nothing. */
  readonly allowance: Allowance | undefined;
}

export interface Allowance {
  /** At most one rule for each direction. */
  readonly rules: Readonly<Record<Direction, readonly Rule[]>>;
  /** The chains and sets to which the rules refer, by key. */
  readonly parts: ReadonlyMap<string, Part>;
}

export interface CompiledPolicies {
  readonly input: PolicyInput;
  readonly index: PodIndex;
  /** Namespace → its policies that select a pod of this node. */
  readonly byNamespace: ReadonlyMap<string, readonly CompiledPolicy[]>;
  /** The pods that some rule selects as peers. */
  readonly peers: Selection;
  /** The parts of all policies, by key. */
  readonly parts: ReadonlyMap<string, Part>;
}

/**
 * The most rules and set elements for the policies of one namespace. The addresses and ports of the largest object that can be stored
 * fit; thousands of selectors that each match thousands of different pods do not.
 */
export const namespaceSizeMax = 200_000;

/** @param previous its unchanged parts are reused, so that the table does not have to compare them */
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

/** The state of one compilation. */
interface Shared {
  readonly input: PolicyInput;
  readonly index: PodIndex;
  readonly previous: CompiledPolicies | undefined;
  readonly parts: Map<string, Part>;
  /** Namespace and selection → the first selectors that gave it. The namespace's rules with that selection share their set. */
  readonly identities: Map<string, string>;
  peers: Selection;
  /** Lets other work of the thread run. */
  readonly pace: Pacer;
}

interface NamespaceSize {
  /** The parts that are counted in `total`. */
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

/** Rules with the same peers are joined, so that each list of peers is written once. */
function createDirectionCompiler({ policy, direction, builder, shared }: DirectionInput): DirectionCompiler {
  const { index, identities } = shared;
  const { namespace = '' } = policy.metadata;
  const byPeers = new Map<string, { readonly peers: AddressList | undefined; readonly ports: Map<string, Rule> }>();
  const podLists = new Map<string, AddressList>();
  const namedPorts = new Map<string, readonly Rule[]>();

  /** A port name means what the destination pod declares under that name. */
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
    // A Map hashes a bigint by its lowest bits alone.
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

/** Equal texts select the same pods, in whichever namespace the policies are. */
function selectorsText(selectors: ParsedRule['selectors'], ownNamespace: string): string {
  return JSON.stringify(
    selectors.map(({ namespaces, pods }) => [
      namespaces ? [labelSelectorText(namespaces)] : ownNamespace,
      labelSelectorText(pods),
    ]),
  );
}
