/** Functions that send and receive packets inside the network namespaces of pods and machines on test hosts. */
import { fileURLToPath } from 'node:url';
import type { Daemon } from '../../../support/hosts/commands.ts';
import type { Host } from '../../../support/hosts/host.ts';

export interface PodPlace {
  readonly host: Host;
  /** The path of the pod's network namespace on its host. */
  readonly namespace: string;
  readonly address: string;
  readonly ipv6?: string;
}

/** A packet to send, given as the name of a function in `send.py` followed by that function's arguments. */
export type Packet = readonly [name: string, ...args: readonly (string | number)[]];

const sendScript = fileURLToPath(new URL('../../../../test/e2e/security/pod-links/send.py', import.meta.url));

/**
 * Sends the packets in order from a pod's network namespace. The sender has only the capability NET_RAW, which Pod
 * Security `baseline` allows.
 */
export async function send({ host, namespace }: PodPlace, packets: readonly Packet[]): Promise<void> {
  const calls = packets.map(([name, ...args]) => `${name}(*${JSON.stringify(args)})`);
  const confined = ['nsenter', `--net=${namespace}`, 'setpriv', '--bounding-set=-all,+net_raw'];
  await host.sh('"$@"', ...confined, 'python3', '-IS', sendScript, ...calls);
}

const listener = `import select, socket, sys
sockets = [socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for port in sys.argv[1:]]
for one, port in zip(sockets, sys.argv[1:]): one.bind(('::', int(port)))
print('listening')
while True: print(select.select(sockets, [], [])[0][0].recv(200))`;

/**
 * Starts a program that listens on the given UDP ports and prints each datagram as `b'text'`. If datagrams are waiting
 * on several ports, the port that comes first in `ports` is read first.
 */
export async function listen(
  { host, namespace = '/proc/1/ns/net' }: { readonly host: Host; readonly namespace?: string },
  ports: readonly number[],
): Promise<Daemon> {
  const daemon = host.start(['nsenter', `--net=${namespace}`, 'python3', '-uISc', listener, ...ports.map(String)]);
  await daemon.printed(/listening/);
  return daemon;
}

/**
 * Waits until a listener has received the datagram `end`, stops the listener, and returns the other datagrams that it
 * received.
 */
export async function received(daemon: Daemon): Promise<readonly string[]> {
  await daemon.printed(/^b'end'$/m);
  await daemon.stop();
  const texts = [...daemon.output().matchAll(/^b['"](.*)['"]$/gm)].map(([, text = '']) => text);
  return texts.filter((text) => text !== 'end');
}
