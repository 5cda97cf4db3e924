/**
 * Network policies in nftables. The first packet of a connection passes one base chain for its sender and one for its receiver. Each
 * asks the policies of the pod's namespace, which can only accept, and then drops the packet if the pod is isolated. So a policy whose
 * rules are missing, for whatever reason, allows nothing. Traffic between the node and its own pods does not pass these chains, so probes
 * always work.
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

/** The field of a packet that has the address of the pod whose policies are asked. */
const subjectField = { ingress: 'daddr', egress: 'saddr' } as const;

/**
 * The rules know a pod by the address in its status, and its containers may run before the proxy has seen that address. Any policy might
 * select such a pod. So the node's pod ranges are `closed` in each direction for which there is a policy, except for the `open` addresses.
 *
 * An ordinary user must write a large table in several transactions. The sandbox's links are closed until the last one fills `loaded`.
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
 * Policies know a pod by its address, and a pod with a raw socket can send from any address. This table drops such packets on the links of
 * the sandbox runtime, whose names begin with `pod`, and on those of the CNI plugin `ptp`. The table is one of its own, so that policies hold also where the kernel lacks `fib`.
 *
 * It also closes the addresses in `vacated`. They are kept here because this table can be written while the policies' table is busy.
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
 * The content of the policies' table.
 * @param podCidrs the node's ranges for its pods
 * @param isWithheld true for a policy that shall only isolate its pods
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

/** If a packet can cost the kernel more rules than this, the namespace's new connections are limited to `stepsPerSecond`. */
const unlimitedStepsMax = 5_000;
/** About a third of a core. Without a limit, a flood of packets through a huge policy would starve all traffic of the machine. */
const stepsPerSecond = 20_000_000;

interface NamespaceContext {
  readonly compiled: CompiledPolicies;
  readonly direction: Direction;
  readonly builder: RuleBuilder;
}

/** A packet passes only the rules of its own pod's namespace. Policies that select the same pods share the test for those pods. */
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
