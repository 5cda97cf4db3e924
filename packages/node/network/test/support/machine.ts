/**
 * Test helpers that simulate a node in the test file's isolated namespaces: an uplink, and pods that are bare network
 * namespaces.
 */
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import type { Test } from 'tap';
import { idleScript, startScript } from '@flotilla/base/test/support/bench';
import { createNode } from './nodes.ts';

/**
 * Test options that skip a test unless it runs as real root. The ARP rules modify packets, which the kernel does not
 * allow in a user namespace.
 */
export const asRootOfNode = {
  skip: onOwnMachine('nft', 'bridge', 'lsns', 'iptables').skip || needs('other users').skip,
};

export const settings = {
  nodeAddress: '192.0.2.11',
  ownRanges: ['10.244.1.0/24'],
  clusterRanges: ['10.244.0.0/16'],
  mode: 'direct',
  linkMaker: 'sandbox',
  isManaged: false,
  privatePorts: [10_250],
} as const;

export const ownNode = createNode('own', ['192.0.2.11'], ['10.244.1.0/24']);
export const neighborNode = createNode('neighbor', ['192.0.2.12'], ['10.244.2.0/24']);
export const distantNode = createNode('distant', ['198.51.100.13'], ['10.244.3.0/24']);

/** Creates the link `uplink` with the node's address. After the test, all links except loopback are removed. */
export function createUplink(t: Test): void {
  sh(`ip link add uplink up mtu 1400 type veth peer name switch mtu 1400; ip link set switch up
    ip address add 192.0.2.11/24 dev uplink`);
  t.teardown(
    () =>
      void sh(`for link in $(ip -o link | sed -E 's/^[0-9]+: ([^:@]+).*/\\1/'); do ip link delete $link 2>/dev/null || :; done
        ip -all netns delete; nft flush ruleset; cd /proc/sys/net; echo 0 | tee ipv4/ip_forward ipv6/conf/all/forwarding`),
  );
}

/**
 * Simulates a pod at 10.244.1.5: a network namespace that is attached through the link `pod0af40105`, as the sandbox
 * runtime does it.
 */
export async function startPod(t: Test) {
  const child = await startScript(t, `exec unshare --net sh -c '${idleScript}'`);
  const run = (script: string): string => sh(`nsenter -t ${child.pid} -n sh -e <<'END'\n${script}\nEND`);
  sh(`ip link add pod0af40105 up mtu 1350 type veth peer name eth0 netns ${child.pid}
    ip route add 10.244.1.5 dev pod0af40105 src 192.0.2.11`);
  run('ip link set eth0 up; ip address add 10.244.1.5 dev eth0; ip route add default via 192.0.2.11 dev eth0 onlink');
  return { child, run };
}

/** Splits the output of a program into lines without surrounding whitespace. */
export const splitLines = (output: string): readonly string[] =>
  output.split('\n').flatMap((line) => line.trim() || []);

/** Returns the kubelet's IPv4 routes to other nodes, as `ip route` prints them. */
export const listNodeRoutes = (): readonly string[] => splitLines(sh('ip route show proto 244'));
