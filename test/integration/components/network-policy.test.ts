/**
 * Tests NetworkPolicy enforcement against a model, with random policies and packets from every pod to every other pod.
 * Many policies are checked by interpreting the proxy's nftables rules, and a few in the real kernel. `SEED` selects
 * other policies, and `ROUNDS` sets how many sets of policies are tested in the kernel.
 */
import assert from 'node:assert/strict';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import fc from 'fast-check';
import t from 'tap';
import type { EndpointSlice, Pod, Service } from '@flotilla/api';
import { tryClusterNamespaces } from '@flotilla/runtime';
import { type PolicyInput, compilePolicies, policyRuleset } from '@flotilla/proxy';
import { type Actor, addPod, nodeAddress, openServiceNetwork, podRanges } from '../../support/service-network.ts';
import { missingTools } from '../../support/tools.ts';
import { interpretRules } from './policy-interpreter.ts';
import {
  type Scene,
  askedPorts,
  mayPass,
  outsider,
  packetText,
  enumeratePackets,
  podPlaces,
  scene,
} from './policy-model.ts';

const rounds = Number(process.env['ROUNDS'] ?? sized({ small: 2, full: 40 }));

const rulesFor = async (input: PolicyInput) => policyRuleset(await compilePolicies(input), []);

t.test('the generated nftables rules allow exactly the packets that the NetworkPolicies allow', async () => {
  const isAsModel = async (drawn: Scene): Promise<void> => {
    for (const family of ['IPv4', 'IPv6'] as const) {
      const nodes = await Promise.all(
        ['n0', 'n1'].map(async (nodeName) => interpretRules(await rulesFor({ ...drawn, nodeName, family }))),
      );
      for (const packet of enumeratePackets(drawn).filter((one) => one.family === family)) {
        assert.equal(
          nodes.every((passes) => passes(packet)),
          mayPass(drawn, packet),
          packetText(packet),
        );
      }
    }
  };
  await fc.assert(fc.asyncProperty(scene, isAsModel), { numRuns: sized({ small: 100, full: 1000 }), seed });
});

t.test(
  'an IP address that a terminating pod and a running pod share gets the NetworkPolicy rules of the running pod',
  async () => {
    for (const drawn of fc.sample(scene, { numRuns: 20, seed })) {
      const leaving = drawn.pods.map((pod) => ({
        ...pod,
        metadata: { ...pod.metadata, labels: { a: 'x', b: 'y' }, deletionTimestamp: '2025-01-01T00:00:00Z' },
      }));
      const input = { ...drawn, nodeName: 'n0', family: 'IPv4' } as const;
      assert.deepEqual(
        await rulesFor({ ...input, pods: [...leaving, ...drawn.pods, ...leaving] }),
        await rulesFor(input),
      );
    }
  },
);

/**
 * The range of timeouts for a probe packet. A dropped packet cannot be distinguished from a slow one, so the timeout
 * grows with each try. A round starts near the timeout that the previous round needed.
 */
const timeoutRange = { minMs: 50, maxMs: 60_000 };
let firstTimeoutMs = timeoutRange.minMs;

/**
 * Yields doubling timeouts. The first timeout is used twice, because a failed first try often means that the rules of
 * the previous NetworkPolicies are still active, not that the machine is slow.
 */
function* timeoutsToTry(): Generator<number> {
  yield firstTimeoutMs;
  for (let timeoutMs = firstTimeoutMs; timeoutMs <= timeoutRange.maxMs; timeoutMs *= 2) yield timeoutMs;
}

/**
 * Sends all probe packets, and retries until each packet passes or is dropped as the model predicts.
 * @returns the packets that still contradict the model in the last try
 */
async function wrongPackets(actors: ReadonlyMap<string, Actor>, drawn: Scene): Promise<readonly string[]> {
  let wrong: readonly string[] = [];
  for (const timeoutMs of timeoutsToTry()) {
    const asking = enumeratePackets(drawn).map(async (packet) => {
      const host = packet.to.addresses[packet.family];
      const place = { transport: packet.protocol, host, port: packet.port };
      const answer = String(await actors.get(packet.from.name)?.follow({ what: 'ask', place, timeoutMs }));
      const expected = mayPass(drawn, packet) ? `${host} ${packet.from.addresses[packet.family]}` : 'silence';
      return answer === expected ? [] : [`${packetText(packet)}: ${answer} instead of ${expected}`];
    });
    wrong = (await Promise.all(asking)).flat();
    if (wrong.length > 0) continue;
    firstTimeoutMs = Math.max(timeoutRange.minMs, timeoutMs / 2);
    break;
  }
  return wrong;
}

/**
 * Two pods on the same node. With the policy from `guarded`, the receiver accepts only UDP on port 53, and only from
 * the sender and from `trustedAddress`.
 */
interface Pair {
  readonly sender: Actor;
  readonly receiver: Actor;
}

const [senderAddress, receiverAddress] = ['10.244.0.2', '10.244.0.3'];
const trustedAddress = '10.244.1.2';

function guarded(drawn: Scene): Scene {
  const from = [senderAddress, trustedAddress].map((address) => ({ ipBlock: { cidr: `${address}/32` } }));
  const pod = drawn.pods.find(({ status }) => status?.podIP === receiverAddress);
  if (!pod) throw new Error('the scene has no receiver');
  const { namespace } = pod.metadata;
  const spec = {
    podSelector: {},
    policyTypes: ['Ingress'],
    ingress: [{ from, ports: [{ protocol: 'UDP', port: 53 }] }],
  };
  const policy = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'guard', namespace },
    spec,
  } as const;
  return { ...drawn, policies: [policy] };
}

/**
 * Returns a copy of the test scenario `drawn` that has a single NetworkPolicy. The policy allows ingress only from
 * `cidr`, and covers the whole namespace of the pod at `address`.
 */
function admitting(drawn: Scene, address: string, cidr: string): Scene {
  const namespace = drawn.pods.find(({ status }) => status?.podIP === address)?.metadata.namespace;
  const spec = { podSelector: {}, policyTypes: ['Ingress'], ingress: [{ from: [{ ipBlock: { cidr } }] }] };
  const metadata = { name: 'admitting', namespace };
  return { ...drawn, policies: [{ apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata, spec }] };
}

function nodePortTo(address: string): { readonly services: Service[]; readonly slices: EndpointSlice[] } {
  const metadata = { name: 'web', namespace: 'one', labels: { 'kubernetes.io/service-name': 'web' } };
  const port = { name: '', protocol: 'TCP', port: 80 };
  const spec = { type: 'NodePort', clusterIP: '10.96.1.1', ports: [{ ...port, nodePort: 30_080 }] };
  const slice = { addressType: 'IPv4', ports: [port], endpoints: [{ addresses: [address], nodeName: 'n1' }] };
  return {
    services: [{ apiVersion: 'v1', kind: 'Service', metadata, spec }],
    slices: [{ apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice', metadata, ...slice }],
  };
}

/**
 * Returns two test scenarios, each with one deny-all NetworkPolicy, that must behave identically. In `real`, the first
 * pod has no IP address in its status yet, and the policy selects no pod. In `alike`, the policy selects that pod and
 * isolates it.
 */
function withNewPod(drawn: Scene, type: string): Readonly<Record<'real' | 'alike', Scene>> {
  const [first, ...others] = drawn.pods;
  if (!first) throw new Error('the scene has no pods');
  const labels = { age: 'new' };
  const policy = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'closing', namespace: first.metadata.namespace },
    spec: { podSelector: { matchLabels: labels }, policyTypes: [type] },
  } as const;
  const sceneWith = (pod: Pod): Scene => ({ ...drawn, pods: [pod, ...others], policies: [policy] });
  return {
    real: sceneWith({ ...first, status: {} }),
    alike: sceneWith({ ...first, metadata: { ...first.metadata, labels } }),
  };
}

/**
 * Sends one packet from the sender pod by running a line of Python.
 * @returns true if the receiver's kernel received the packet
 */
async function arrives({ sender, receiver }: Pair, python: string): Promise<boolean> {
  const received = async (): Promise<string | undefined> => {
    const counters = String(await receiver.follow({ what: 'run', command: ['cat', '/proc/net/snmp'] }));
    // The two captured counters are IP's InUnknownProtos and UDP's InDatagrams.
    return [/^Ip:(?: \d+){6} (\d+)/mu.exec(counters)?.[1], /^Udp: (\d+)/mu.exec(counters)?.[1]].join();
  };
  const before = await received();
  await sender.follow({ what: 'run', command: ['python3', '-c', `from socket import *; ${python}`] });
  return (await received()) !== before;
}

const sendForged = `s = socket(AF_INET, SOCK_DGRAM); s.setsockopt(SOL_IP, IP_TRANSPARENT, 1); s.bind(('${trustedAddress}', 0)); s.sendto(b'x', ('${receiverAddress}', 53))`;

const trial = await tryClusterNamespaces();
const skip = trial.works ? missingTools('nft') : `${trial.reason}; ${trial.remedy}`;
if (trial.works) t.teardown(() => trial.namespaces.close());

t.test(
  "with the proxy's rules in the kernel, exactly the packets that the NetworkPolicies allow are delivered",
  { skip },
  async (t) => {
    assert(trial.works);
    const { node, otherNode, outside } = await openServiceNetwork(t, trial.namespaces);
    const actors = new Map([[outsider.name, outside]]);
    for (const place of podPlaces) actors.set(place.name, await addPod(t, trial.namespaces, place));
    for (const { name, addresses } of [outsider, ...podPlaces]) {
      for (const host of Object.values(addresses)) {
        for (const [transport, port] of askedPorts) {
          await actors.get(name)?.follow({ what: 'serve', place: { transport, host, port } });
        }
      }
    }
    const nodes = [node, otherNode];
    const startProxies = (): Promise<unknown> =>
      Promise.all(
        nodes.map((actor, i) =>
          actor.follow({
            what: 'proxy',
            options: {
              nodeName: `n${i}`,
              mode: 'nftables',
              clusterRanges: podRanges,
              nodePortAddresses: [`10.243.0.${11 + i}`],
            },
          }),
        ),
      );
    const publish = ({ namespaces, ...objects }: Scene): Promise<unknown> =>
      Promise.all(
        nodes.map(async (actor) => {
          await actor.follow({ what: 'apply', objects: { namespaces } });
          await actor.follow({ what: 'replace', ...objects });
        }),
      );
    for (const [i, actor] of nodes.entries()) {
      const spec = { podCIDRs: [`10.244.${i}.0/24`, `fd00:10:244:${i}::/64`] };
      const own = { apiVersion: 'v1', kind: 'Node', metadata: { name: `n${i}` }, spec } as const;
      await actor.follow({ what: 'apply', objects: { nodes: [own] } });
    }
    const [sender, receiver] = [actors.get('p0-2'), actors.get('p0-3')];
    assert(sender !== undefined && receiver !== undefined);
    const canForge = async (): Promise<boolean> =>
      !missingTools('python3') && (await arrives({ sender, receiver }, sendForged));
    if (!missingTools('python3')) await until(() => canForge());
    await startProxies();
    await until(async () => !(await canForge()));
    t.notOk(await canForge(), 'a pod cannot forge its address even while there is no policy');

    // The proxies are not restarted between the random test scenarios, so this also tests the incremental updates of
    // the nftables sets.
    const drawnScenes = fc.sample(scene, { numRuns: rounds, seed, unbiased: true });
    for (const [round, drawn] of drawnScenes.entries()) {
      await publish(drawn);
      const wrong = await wrongPackets(actors, drawn);
      if (!t.same(wrong, [], `round ${round} of seed ${seed}`, { scene: JSON.stringify(drawn) })) return;
    }
    for (const actor of nodes) t.same(await actor.follow({ what: 'warnings' }), [], 'nft took every change');
    const scenes = drawnScenes.map((drawn) => ({ ...drawn, pods: drawn.pods.slice(0, podPlaces.length) }));

    await t.test(
      'NetworkPolicy enforcement drops packets that are too short to have a port, and packets with a forged source address',
      { skip: missingTools('python3') },
      async (t) => {
        const [drawn] = scenes.map(guarded);
        if (!drawn) throw new Error('there is no scene');
        await publish(drawn);
        t.same(await wrongPackets(actors, drawn), []);
        const short = `socket(AF_INET, SOCK_RAW, 253).sendto(b'', ('${receiverAddress}', 0))`;
        t.notOk(await arrives({ sender, receiver }, short), 'a packet that is too short to have a port');
        t.notOk(await arrives({ sender, receiver }, sendForged), 'a packet from the address of another pod');
      },
    );

    await t.test(
      "until a pod's status shows its IP address, its traffic is denied in each direction (ingress or egress) for which any NetworkPolicy exists",
      async (t) => {
        const [drawn] = scenes;
        if (!drawn) throw new Error('there is no scene');
        for (const type of ['Ingress', 'Egress']) {
          const { real, alike } = withNewPod(drawn, type);
          await publish(real);
          t.same(await wrongPackets(actors, alike), [], type);
        }
      },
    );

    const [first] = scenes;
    assert(first !== undefined);

    await t.test(
      "NetworkPolicies see the pod's own address, not the node's, when a pod connects through a node port of its own node",
      async (t) => {
        const far = '10.244.1.2';
        await node.follow({ what: 'apply', objects: nodePortTo(far) });
        const place = { transport: 'TCP', host: nodeAddress, port: 30_080 } as const;
        await publish(admitting(first, far, `${senderAddress}/32`));
        t.equal(await sender.askUntil(place, (answer) => answer.startsWith(far)), `${far} ${senderAddress}`);
        await publish(admitting(first, far, `${nodeAddress}/32`));
        t.equal(await outside.askUntil(place, (answer) => answer.startsWith(far)), `${far} ${nodeAddress}`);
        await sender.askUntil(place, (answer) => answer === 'silence');
      },
    );

    await t.test(
      'a new pod does not inherit the tracked connections of the previous pod with the same IP address',
      async (t) => {
        const place = { transport: 'UDP', host: receiverAddress, port: 53 } as const;
        const flow = { ...place, clientPort: 5_353 };
        await publish(admitting(first, receiverAddress, `${senderAddress}/32`));
        await sender.askUntil(flow, (answer) => answer.startsWith(receiverAddress));
        // Besides changing the policy, `publish` deletes the Pod objects and creates new ones with the same addresses.
        await publish(admitting(first, receiverAddress, `${trustedAddress}/32`));
        await sender.askUntil(place, (answer) => answer === 'silence');
        await actors.get('p1-2')?.askUntil(place, (answer) => answer.startsWith(receiverAddress));
        t.equal(await sender.askUntil(flow, (answer) => answer === 'silence'), 'silence');
      },
    );

    await t.test('a NetworkPolicy with a thousand addresses and a thousand ports is enforced exactly', async (t) => {
      const many = <T>(make: (i: number) => T): T[] => Array.from({ length: 1000 }, (_, i) => make(i));
      const from = many((i) => ({ ipBlock: { cidr: `10.244.${i >> 7}.${(i & 127) * 2}/32` } }));
      const ingress = [{ from, ports: many((i) => ({ protocol: 'TCP', port: 2 * i + 1 })) }];
      const base = guarded(first);
      const large = {
        ...base,
        policies: base.policies.map((policy) => ({ ...policy, spec: { ...policy.spec, ingress } })),
      };
      await publish(large);
      t.same(await wrongPackets(actors, large), []);
    });

    const closed = scenes.find((drawn) => enumeratePackets(drawn).some((packet) => !mayPass(drawn, packet)));
    if (!closed) throw new Error('no scene forbids anything');
    await publish(closed);
    t.same(await wrongPackets(actors, closed), []);
    const open = { ...closed, policies: [] };
    await Promise.all(nodes.map((actor) => actor.follow({ what: 'stop' })));
    await publish(open);
    t.same(await wrongPackets(actors, closed), [], 'the policies stay in force without a proxy');
    await startProxies();
    t.same(await wrongPackets(actors, open), [], 'the next proxy lifts the policies that were deleted meanwhile');
  },
);
