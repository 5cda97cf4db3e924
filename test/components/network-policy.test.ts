/**
 * The matrix of network policies: packets from every pod to every pod, for random policies, against a model. Many policies are checked as far
 * as the proxy's sets, and some in the kernel. `SEED` draws other policies, and `ROUNDS` more of them for the kernel.
 */
import assert from 'node:assert/strict';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { ipNumber } from '@flotilla/base';
import { tryClusterNamespaces } from '@flotilla/runtime';
import { type PodRules, podRules } from '@flotilla/proxy';
import { type Actor, addPod, openServiceNetwork, podRanges } from '../e2e/support/service-network.ts';
import { missingTools } from '../e2e/support/tools.ts';
import {
  type Packet,
  type Scene,
  askedPorts,
  mayPass,
  outsider,
  packetText,
  packetsOf,
  podPlaces,
  scene,
} from './policy-model.ts';

const rounds = Number(process.env['ROUNDS'] ?? sized({ small: 2, full: 40 }));

/** Whether the sets would let the packet pass. */
function isInSets(found: readonly PodRules[], { from, to, family, protocol, port }: Packet): boolean {
  const [sender, receiver] = [from.addresses[family], to.addresses[family]];
  const isIn = ({ first, last }: { readonly first: bigint; readonly last: bigint }, value = -1n): boolean =>
    first <= value && value <= last;
  return (
    [
      [found.find(({ address }) => address === sender)?.egress, ipNumber(receiver)],
      [found.find(({ address }) => address === receiver)?.ingress, ipNumber(sender)],
    ] as const
  ).every(([allowed, other]) => {
    if (!allowed) return true;
    const matching = allowed.some.filter(
      (one) => isIn(one.peers, other) && one.protocol === protocol && isIn(one.ports, BigInt(port)),
    );
    if (matching.length > 1) throw new Error('two elements of a set overlap');
    return matching.length === 1 || allowed.all.some((range) => isIn(range, other));
  });
}

t.test('the sets hold what policies allow, and nothing else', (t) => {
  const isAsModel = (drawn: Scene): boolean => {
    const found = (['IPv4', 'IPv6'] as const).flatMap((family) =>
      ['n0', 'n1'].flatMap((nodeName) => podRules({ ...drawn, nodeName, family })),
    );
    return packetsOf(drawn).every((packet) => isInSets(found, packet) === mayPass(drawn, packet));
  };
  fc.assert(fc.property(scene, isAsModel), { numRuns: sized({ small: 100, full: 1000 }), seed });
  t.end();
});

t.test('an address that two pods claim has the rules of the one that stays', (t) => {
  for (const drawn of fc.sample(scene, { numRuns: 20, seed })) {
    const leaving = drawn.pods.map((pod) => ({
      ...pod,
      metadata: { ...pod.metadata, labels: { a: 'x', b: 'y' }, deletionTimestamp: '2025-01-01T00:00:00Z' },
    }));
    const input = { ...drawn, nodeName: 'n0', family: 'IPv4' } as const;
    t.same(podRules({ ...input, pods: [...leaving, ...drawn.pods, ...leaving] }), podRules(input));
  }
  t.end();
});

/** A dropped packet is silence, and so is a slow one: each try waits longer. A round begins near the timeout that the last one needed. */
const patience = { minMs: 50, maxMs: 60_000 };
let firstPatienceMs = patience.minMs;

/** Sends all packets until each one fares as the model says. @returns the packets that still don't in the last try */
async function wrongPackets(actors: ReadonlyMap<string, Actor>, drawn: Scene): Promise<readonly string[]> {
  let wrong: readonly string[] = [];
  for (let patienceMs = firstPatienceMs; patienceMs <= patience.maxMs; patienceMs *= 2) {
    const asking = packetsOf(drawn).map(async (packet) => {
      const host = packet.to.addresses[packet.family];
      const place = { transport: packet.protocol, host, port: packet.port };
      const answer = String(await actors.get(packet.from.name)?.follow({ what: 'ask', place, patienceMs }));
      const expected = mayPass(drawn, packet) ? `${host} ${packet.from.addresses[packet.family]}` : 'silence';
      return answer === expected ? [] : [`${packetText(packet)}: ${answer} instead of ${expected}`];
    });
    wrong = (await Promise.all(asking)).flat();
    if (wrong.length > 0) continue;
    firstPatienceMs = Math.max(patience.minMs, patienceMs / 2);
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
        actor.follow({ what: 'proxy', options: { nodeName: `n${i}`, mode: 'nftables', clusterRanges: podRanges } }),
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
  const scenes = fc.sample(scene, { numRuns: rounds, seed, unbiased: true });
  for (const [round, drawn] of scenes.entries()) {
    await publish(drawn);
    const wrong = await wrongPackets(actors, drawn);
    if (!t.same(wrong, [], `round ${round} of seed ${seed}`, { scene: JSON.stringify(drawn) })) return;
  }
  for (const actor of nodes) t.same(await actor.follow({ what: 'warnings' }), [], 'nft took every change');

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

  const closed = scenes.find((drawn) => packetsOf(drawn).some((packet) => !mayPass(drawn, packet)));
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
