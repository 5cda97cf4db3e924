/**
 * Defines the nftables tables that enforce NetworkPolicies. The first packet of a connection passes through one base
 * chain for egress and one for ingress. Each chain evaluates the policies of the pod's namespace, which can only accept
 * a packet, and then drops the packet if the pod is isolated. So a policy whose rules are missing for any reason allows
 * nothing. Traffic between a node and its own pods bypasses these chains, so probes always work.
 */
import { probeAddressIn } from '@flotilla/api';
import { type IpFamily, ipText } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { type NftTable, createNftTable } from '../nftables/nft-table.ts';
import { type FamilySyntax, type Part, familySyntax } from '../nftables/ruleset.ts';
import { addressRanges, addressText, allAddresses, rangesInclude, mergeRanges } from '../table/ranges.ts';
import type { CompiledPolicies, CompiledPolicy } from './compile-policies.ts';
import { type Direction, directions, isolatesDirection } from './parsed-policy.ts';
import type { Selection } from './pod-index.ts';
import { type Rule, type RuleBuilder, countSteps, createRuleBuilder } from './rule-builder.ts';

/** For each direction, the packet field that holds the address of the pod whose policies apply. */
const subjectField = { ingress: 'daddr', egress: 'saddr' } as const;

/**
 * Returns the fixed sets and chains of the policy table.
 *
 * The rules identify a pod by the address in its status, but its containers may start before the proxy has seen that
 * address, and any policy might select that pod. So in each direction that has a policy, traffic for the node's pod
 * CIDRs (`closed-…`) is dropped, except for known pods that are not isolated (`open-…`).
 *
 * An unprivileged user must write a large table in several transactions. Traffic on the sandbox runtime's `pod*`
 * interfaces is dropped until the last transaction fills the set `loaded`.
 */
function skeleton({ ip, address }: FamilySyntax): string {
  const sections = directions.map((direction) => {
    const subject = `${ip} ${subjectField[direction]}`;
    return `
set isolated-${direction} { type ${address}; }
set closed-${direction} { type ${address}; flags interval; }
set open-${direction} { type ${address}; }
chain allowed-${direction} { }
chain check-${direction} {
  type filter hook forward priority 0
  ct state established,related accept
  jump allowed-${direction}
  ${subject} @isolated-${direction} drop
  ${subject} @closed-${direction} ${subject} != @open-${direction} drop
  ${direction === 'ingress' ? 'oifname' : 'iifname'} "pod*" ${subject} != @loaded drop
}`;
  });
  return `set loaded { type ${address}; flags interval; }${sections.join('')}`;
}

export function createPolicyTable(family: IpFamily, keeper: TableKeeper): NftTable {
  const syntax = familySyntax[family];
  return createNftTable({ table: `${syntax.ip} flotilla-policies`, skeleton: skeleton(syntax) }, { keeper });
}

/**
 * Creates the anti-spoofing table. NetworkPolicies identify a pod by its address, but a pod with a raw socket can forge
 * any source address. This table drops forged packets on the interfaces of the sandbox runtime (`pod*`) and of the
 * `ptp` CNI plugin (`veth*`). It is a separate table so that policies are still enforced on a kernel without the `fib`
 * expression.
 *
 * The table also blocks the addresses of deleted pods, in the set `vacated`. That set is here because this table can be
 * updated while a write to the policy table is in progress.
 */
export function createSourceTable(family: IpFamily, keeper: TableKeeper): NftTable {
  const { ip, address } = familySyntax[family];
  const options = {
    table: `${ip} flotilla-sources`,
    skeleton: `
set vacated { type ${address}; }
chain arriving {
  type filter hook prerouting priority -300
  iifname "pod*" fib saddr . iif oif missing drop
  iifname "veth*" fib saddr . iif oif missing drop
}
chain passing {
  type filter hook forward priority -1
  ${ip} saddr @vacated drop
  ${ip} daddr @vacated drop
}`,
  };
  return createNftTable(options, { keeper, isOptional: true });
}

/**
 * Returns the chains, sets and elements of the policy table.
 * @param podCidrs the pod CIDRs of this node
 * @param isWithheld returns true for a policy whose accept rules must be omitted, so that it only isolates its pods
 */
export function policyRuleset(
  compiled: CompiledPolicies,
  podCidrs: readonly string[],
  isWithheld: (policy: CompiledPolicy) => boolean = () => false,
): readonly Part[] {
  const { input, index, byNamespace } = compiled;
  const { family } = input;
  const parts = new Map<string, Part>();
  const builder = createRuleBuilder(family, (key, make) => void parts.set(key, make()));
  const ranges = mergeRanges(podCidrs.flatMap((cidr) => addressRanges(cidr, family)));
  const probe = family === 'IPv4' ? probeAddressIn(podCidrs) : undefined;
  const chains = new Map<string, readonly string[]>();
  const elements: [string, string, string][] = [];
  const fill = (set: string, members: readonly string[]): void => {
    for (const member of members) elements.push([set, member, '']);
  };

  for (const policy of [...byNamespace.values()].flat().filter((one) => !isWithheld(one))) {
    for (const [key, part] of policy.allowance?.parts ?? []) parts.set(key, part);
  }
  for (const direction of directions) {
    const isolating = [...byNamespace.values()].map((all) =>
      all.filter(({ policy }) => isolatesDirection(policy, direction)),
    );
    const rules = isolating.flatMap((policies) =>
      namespaceRules(
        policies.filter((one) => !isWithheld(one)),
        { compiled, direction, builder },
      ),
    );
    chains.set(
      `allowed-${direction}`,
      rules.map(({ text }) => text),
    );
    const isolated = allSubjects(isolating.flat());
    const open = index.list(index.onNode & ~isolated).filter(({ address }) => rangesInclude(ranges, address));
    const hasPolicy = input.policies.some((policy) => isolatesDirection(policy, direction));
    fill(
      `isolated-${direction}`,
      index.list(isolated).map(({ address }) => ipText(address, family)),
    );
    fill(`closed-${direction}`, hasPolicy ? ranges.map((range) => addressText(range, family)) : []);
    fill(`open-${direction}`, [
      ...open.map(({ address }) => ipText(address, family)),
      ...(probe === undefined ? [] : [probe]),
    ]);
  }
  fill('loaded', [addressText(allAddresses[family], family)]);
  return [...parts.values(), { sets: new Map(), chains, elements }];
}

function allSubjects(policies: readonly CompiledPolicy[]): Selection {
  return policies.reduce((selection, { subjects }) => selection | subjects, 0n);
}

/**
 * If the kernel may have to evaluate more than this many rules for one packet, the namespace's new connections are
 * rate-limited according to `stepsPerSecond`.
 */
const unlimitedStepsMax = 5_000;
/**
 * Maximum rule evaluations per second for a rate-limited namespace, which take about a third of a CPU core. Without a
 * limit, a packet flood through a huge policy would starve all other traffic on the machine.
 */
const stepsPerSecond = 20_000_000;

interface NamespaceContext {
  readonly compiled: CompiledPolicies;
  readonly direction: Direction;
  readonly builder: RuleBuilder;
}

/**
 * Returns the rules for the policies of one namespace, guarded so that only packets of that namespace's pods evaluate
 * them. Policies that select the same pods share one address match.
 */
function namespaceRules(
  policies: readonly CompiledPolicy[],
  { compiled, direction, builder }: NamespaceContext,
): readonly Rule[] {
  const restrict = (subjects: Selection, rules: readonly Rule[]): readonly Rule[] => {
    const addresses = compiled.index.list(subjects).map(({ address }) => address);
    return builder.restrict(subjectField[direction], builder.podList(addresses, `subjects ${addresses.join()}`), rules);
  };
  const bySubjects = new Map<string, { readonly subjects: Selection; readonly rules: Rule[] }>();
  for (const { subjects, allowance } of policies) {
    const entry = bySubjects.get(subjects.toString(32)) ?? { subjects, rules: [] };
    bySubjects.set(subjects.toString(32), entry);
    entry.rules.push(...(allowance?.rules[direction] ?? []));
  }
  const rules = [...bySubjects.values()].flatMap((entry) => restrict(entry.subjects, entry.rules));
  const steps = countSteps(rules);
  const rate = Math.ceil(stepsPerSecond / steps);
  const limit =
    steps > unlimitedStepsMax ? [{ text: `limit rate over ${rate}/second burst ${rate} packets drop`, steps: 1 }] : [];
  return restrict(allSubjects(policies), builder.group([...limit, ...rules]));
}
