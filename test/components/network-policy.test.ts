/**
 * The matrix of network policies: packets from every pod to every pod, for random policies, against a model. Many policies are checked as far
 * as the proxy's rules, and some in the kernel. `SEED` draws other policies, and `ROUNDS` more of them for the kernel.
 */
import assert from 'node:assert/strict';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t from 'tap';
import type { EndpointSlice, Pod, Service } from '@flotilla/api';
import { tryClusterNamespaces } from '@flotilla/runtime';
import { type PolicyInput, compilePolicies, policyRuleset } from '@flotilla/proxy';
import { type Actor, addPod, nodeAddress, openServiceNetwork, podRanges } from '../e2e/support/service-network.ts';
import { missingTools } from '../e2e/support/tools.ts';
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

t.test('the rules allow what policies allow, and nothing else', async () => {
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

t.test('an address that two pods claim has the rules of the one that stays', async () => {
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
});

/** A dropped packet is silence, and so is a slow one: each try waits longer. A round begins near the timeout that the last one needed. */
const timeoutRange = { minMs: 50, maxMs: 60_000 };
let firstTimeoutMs = timeoutRange.minMs;

/** The first try often meets the rules of the scene before, which says nothing about the machine's speed. So the second waits no longer. */
function* timeoutsToTry(): Generator<number> {
  yield firstTimeoutMs;
  for (let timeoutMs = firstTimeoutMs; timeoutMs <= timeoutRange.maxMs; timeoutMs *= 2) yield timeoutMs;
}

/** Sends all packets until each one fares as the model says. @returns the packets that still don't in the last try */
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

/** Two pods of one node. The receiver hears only UDP to port 53, and that only from the sender and from the trusted address. */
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

/** The pods in the namespace of the pod at `address` admit only `cidr`. */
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

/** In the real scene, the first pod has no status and the policy selects no pod. In the other one, the policy closes that pod. */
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

/** Sends one packet by a line of Python. @returns whether the receiver's kernel got it */
async function arrives({ sender, receiver }: Pair, python: string): Promise<boolean> {
  const received = async (): Promise<string | undefined> => {
    const counters = String(await receiver.follow({ what: 'run', command: ['cat', '/proc/net/snmp'] }));
    // The numbers are InUnknownProtos of IP and InDatagrams of UDP.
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

t.test('the kernel lets pass what policies allow, and nothing else', { skip }, async (t) => {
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
  if (!missingTools('python3')) while (!(await canForge()));
  await startProxies();
  while (await canForge());
  t.notOk(await canForge(), 'a pod cannot forge its address even while there is no policy');

  // The same proxies go from one scene to the next, so the changes of the sets are tested too.
  const drawnScenes = fc.sample(scene, { numRuns: rounds, seed, unbiased: true });
  for (const [round, drawn] of drawnScenes.entries()) {
    await publish(drawn);
    const wrong = await wrongPackets(actors, drawn);
    if (!t.same(wrong, [], `round ${round} of seed ${seed}`, { scene: JSON.stringify(drawn) })) return;
  }
  for (const actor of nodes) t.same(await actor.follow({ what: 'warnings' }), [], 'nft took every change');
  const scenes = drawnScenes.map((drawn) => ({ ...drawn, pods: drawn.pods.slice(0, podPlaces.length) }));

  await t.test('odd packets are dropped too', { skip: missingTools('python3') }, async (t) => {
    const [drawn] = scenes.map(guarded);
    if (!drawn) throw new Error('there is no scene');
    await publish(drawn);
    t.same(await wrongPackets(actors, drawn), []);
    const short = `socket(AF_INET, SOCK_RAW, 253).sendto(b'', ('${receiverAddress}', 0))`;
    t.notOk(await arrives({ sender, receiver }, short), 'a packet that is too short to have a port');
    t.notOk(await arrives({ sender, receiver }, sendForged), 'a packet from the address of another pod');
  });

  await t.test(
    'a pod whose address is not known yet is closed in the directions for which there are policies',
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

  await t.test('a pod that uses a node port of its own node is not taken for that node', async (t) => {
    const far = '10.244.1.2';
    await node.follow({ what: 'apply', objects: nodePortTo(far) });
    const place = { transport: 'TCP', host: nodeAddress, port: 30_080 } as const;
    await publish(admitting(first, far, `${senderAddress}/32`));
    t.equal(await sender.askUntil(place, (answer) => answer.startsWith(far)), `${far} ${senderAddress}`);
    await publish(admitting(first, far, `${nodeAddress}/32`));
    t.equal(await outside.askUntil(place, (answer) => answer.startsWith(far)), `${far} ${nodeAddress}`);
    await sender.askUntil(place, (answer) => answer === 'silence');
  });

  await t.test(
    "a pod does not inherit the connections of its address's last owner",
    { skip: missingTools('conntrack') },
    async (t) => {
      const place = { transport: 'UDP', host: receiverAddress, port: 53 } as const;
      const flow = { ...place, clientPort: 5_353 };
      await publish(admitting(first, receiverAddress, `${senderAddress}/32`));
      await sender.askUntil(flow, (answer) => answer.startsWith(receiverAddress));
      // Publishing deletes the pods, and creates others at the same addresses.
      await publish(admitting(first, receiverAddress, `${trustedAddress}/32`));
      await sender.askUntil(place, (answer) => answer === 'silence');
      await actors.get('p1-2')?.askUntil(place, (answer) => answer.startsWith(receiverAddress));
      t.equal(await sender.askUntil(flow, (answer) => answer === 'silence'), 'silence');
    },
  );

  await t.test('a policy of a thousand addresses and a thousand ports is enforced exactly', async (t) => {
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
});
