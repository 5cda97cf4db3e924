/**
 * Tests the size of the nftables rules for NetworkPolicies, and the handling of a policy that is too large.
 * `test/integration/components/network-policy.test.ts` tests which traffic the rules allow.
 */
import { createManualClock, silentLogger } from '@flotilla/base';
import {
  type PolicyInput,
  compilePolicies,
  createPolicyLoader,
  policyRuleset,
  trackVacatedAddresses,
} from '@flotilla/proxy';
import t from 'tap';
import { inputWith, many, numberedPod, policyShapes, policyWith } from './support/large-policies.ts';

type Parts = ReturnType<typeof policyRuleset>;

const rulesIn = (parts: Parts): readonly string[] => parts.flatMap(({ chains }) => [...chains.values()].flat());
const membersOf = (parts: Parts, set: string): readonly string[] =>
  parts.flatMap(({ elements }) => elements.filter(([name]) => name === set).map(([, member]) => member));
const rulesetFor = async (input: PolicyInput): Promise<Parts> => policyRuleset(await compilePolicies(input), []);

async function sizeFor(input: PolicyInput): Promise<number> {
  const parts = await rulesetFor(input);
  return rulesIn(parts).length + parts.flatMap(({ elements }) => elements).length;
}

const base = { namespaces: [], nodeName: 'own', family: 'IPv4' } as const;
const opening = (port: number) => ({ podSelector: {}, ingress: [{ ports: [{ port }] }] });

t.test('NetworkPolicy rules grow with the sum of peers, ports and pods instead of their product', async (t) => {
  for (const [name, shape] of Object.entries(policyShapes)) {
    const [small, large] = [await sizeFor(inputWith(shape(100), 100)), await sizeFor(inputWith(shape(800), 800))];
    t.ok(large > 6 * small && large < 9 * small, `${name}: ${small} and ${large} rules and elements`);
  }
  const withPolicies = (n: number): PolicyInput => ({
    ...inputWith([], n),
    policies: many(n, (i) =>
      policyWith(`p${i}`, { podSelector: {}, ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 1 + i }] }] }),
    ),
  });
  t.ok((await sizeFor(withPolicies(800))) < 9 * (await sizeFor(withPolicies(100))), 'policies and pods');
});

t.test(
  "a NetworkPolicy that exceeds its namespace's rule limit allows nothing, and other namespaces are not affected",
  async (t) => {
    const selectors = many(500, (i) => ({ matchExpressions: [{ key: 'id', operator: 'NotIn', values: [`${i}`] }] }));
    const ingress = selectors.map((podSelector) => ({ from: [{ podSelector }], ports: [{ port: 1111 }] }));
    const policies = [policyWith('huge', { podSelector: {}, ingress }), policyWith('small', opening(2222), 'other')];
    const pods = [...many(500, (i) => numberedPod(i)), numberedPod(500, { namespace: 'other' })];
    const parts = await rulesetFor({ ...base, policies, pods });
    t.equal(membersOf(parts, 'isolated-ingress').length, 501);
    t.same(
      rulesIn(parts).map((rule) => /dport \d+/.exec(rule)?.[0]),
      ['dport 2222'],
    );
  },
);

t.test(
  'the proxy rate-limits new connections only when NetworkPolicies are so large that a packet may be checked against thousands of rules',
  async (t) => {
    const limits = async (n: number) =>
      rulesIn(await rulesetFor(inputWith(policyShapes['rules with an address and a port each']?.(n) ?? [], 1))).filter(
        (rule) => rule.includes('limit'),
      );
    t.same(await limits(1000), []);
    t.match(await limits(10_000), [/^limit rate over 2000\/second/]);
  },
);

t.test(
  'a NetworkPolicy whose rules the kernel rejects allows nothing, and all other policies are still loaded',
  async (t) => {
    let [loaded, writes, isRefusing]: [Parts, number, boolean] = [[], 0, true];
    const apply = async (parts: Parts): Promise<void> => {
      writes++;
      if (isRefusing && rulesIn(parts).some((rule) => rule.includes('dport 1003')))
        throw new Error('No buffer space available');
      loaded = parts;
    };
    const [clock, notes] = [createManualClock(), [] as string[]];
    const loader = createPolicyLoader({
      table: { apply },
      clock,
      onRefused: ({ metadata }, reason) => notes.push(`${metadata.namespace}: ${reason}`),
      onRetryDue: () => notes.push('retry'),
    });
    const compiled = await compilePolicies({
      ...base,
      policies: many(6, (i) => policyWith('open', opening(1000 + i), `n${i}`)),
      pods: many(6, (i) => numberedPod(i, { namespace: `n${i}` })),
    });
    const openPorts = () =>
      rulesIn(loaded)
        .map((rule) => Number(/dport (\d+)/.exec(rule)?.[1]))
        .sort((a, b) => a - b);
    await loader.load(compiled, []);
    t.same(openPorts(), [1000, 1001, 1002, 1004, 1005]);
    t.equal(membersOf(loaded, 'isolated-ingress').length, 6);
    t.same(notes, ['n3: No buffer space available']);

    writes = 0;
    await loader.load(compiled, []);
    t.equal(writes, 1, 'the refused policy is not tried with every change');
    isRefusing = false;
    await clock.advance(300_000);
    t.equal(notes.at(-1), 'retry');
    await loader.load(compiled, []);
    t.equal(openPorts().length, 6);
  },
);

t.test(
  "another node cannot remove a pod's NetworkPolicy isolation by reporting a pod with the same IP address",
  async (t) => {
    const pods = [numberedPod(0), numberedPod(0, { nodeName: 'stolen', namespace: 'other' })];
    const parts = await rulesetFor({ ...base, policies: [policyWith('deny-all', { podSelector: {} })], pods });
    t.same(membersOf(parts, 'isolated-ingress'), ['10.0.0.1']);
  },
);

t.test(
  "a deleted pod's IP address is blocked only while a slow rewrite of the NetworkPolicy rules is in progress",
  async (t) => {
    const [clock, closed] = [createManualClock(), [] as (readonly string[])[]];
    const table = { apply: async (parts: Parts) => void closed.push(membersOf(parts, 'vacated')) };
    const vacated = trackVacatedAddresses({
      tables: [{ family: 'IPv4', table }],
      clock,
      logger: silentLogger,
    });
    const rewriteIn = (ms: number) =>
      vacated.during(async () => {
        await clock.advance(ms);
        return () => false;
      });
    vacated.add('10.0.0.1', { wasOnNode: false });
    await rewriteIn(100);
    await clock.advance(1_000);
    t.same(closed, []);
    vacated.add('10.0.0.2', { wasOnNode: false });
    await rewriteIn(5_000);
    t.same(closed, [['10.0.0.2'], []]);
  },
);
