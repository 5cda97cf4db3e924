/**
 * The pods' way out of their cluster: pods reach whatever this machine reaches over TCP and UDP, and the machine's name servers. A pod's
 * connection ends here, and a second one goes on from the machine's own network.
 */
import { type RemoteInfo, createSocket } from 'node:dgram';
import { readFile } from 'node:fs/promises';
import type { Server, Socket } from 'node:net';
import {
  type Clock,
  type DialTarget,
  type EndStep,
  type IpFamily,
  type Logger,
  type ResolverSettings,
  dialTcp,
  endAfter,
  endAll,
  ipText,
  joinSockets,
  messageOf,
  parseResolverFile,
  systemClock,
} from '@flotilla/base';
import { openEgress, type OwnedNamespaces } from '@flotilla/runtime';
import { type ClusterNetwork, gatewayCidr } from './cluster-network.ts';
import { type OutwardSurroundings, forwardDatagrams } from './outward-datagrams.ts';

/** Opens the world's way out for each family of the cluster, and serves it. @throws OperatingError `EGRESS_FAILED` */
export async function forwardOutward(
  world: OwnedNamespaces,
  network: ClusterNetwork,
  surroundings: OutwardSurroundings,
): Promise<EndStep> {
  const own = ownRanges(network);
  const endings: EndStep[] = [];
  const open = async (family: IpFamily, outside: readonly string[]): Promise<void> => {
    const { connections, datagrams } = await openEgress(world, { family, own, outside });
    endings.push(serve(connections, surroundings.logger, wantedTarget), forwardDatagrams(datagrams, surroundings));
  };
  try {
    await open('IPv4', ['0.0.0.0/0']);
    if (network.ipv6) await open('IPv6', await machineIpv6Ranges());
    return () => endAll(endings);
  } catch (error) {
    return await endAfter(error, endings);
  }
}

function wantedTarget({ localAddress = '', localPort = 0 }: Socket): DialTarget {
  return { host: localAddress, port: localPort };
}

function ownRanges({ serviceRange, nodes, ipv6 }: ClusterNetwork): readonly string[] {
  const pods = nodes.flatMap((node) => [node.podCidr, ...(node.ipv6 ? [node.ipv6.podCidr] : [])]);
  return [gatewayCidr, serviceRange, ...pods, ...(ipv6 ? [ipv6.gateway, ipv6.serviceCidr] : [])];
}

/** RTF_REJECT: the route says that there is no way. */
const rejectFlag = 0x200;

/**
 * The ranges of IPv6 to which this machine has a route now. The way out accepts a connection before it has tried the
 * target, so on a machine without IPv6 a pod would believe that IPv6 works, and never fall back to IPv4.
 */
async function machineIpv6Ranges(): Promise<readonly string[]> {
  const rows = (await readFile('/proc/net/ipv6_route', 'utf8')).split('\n').map((line) => line.split(/\s+/));
  return rows.flatMap(([address, length, , , , , , , flags]) =>
    flags === undefined || Number(`0x${flags}`) & rejectFlag
      ? []
      : `${ipText(BigInt(`0x${address}`), 'IPv6')}/${Number(`0x${length}`)}`,
  );
}

const resolverFile = '/etc/resolv.conf';
const dnsPort = 53;
/** The time to wait for an answer, as in resolvers, milliseconds. */
const answerTimeoutMs = 5000;
/** The most open questions. Further questions are dropped, and their senders ask again. */
const questionsMax = 1000;

/** The DNS settings of this machine; empty where it has no resolver file. */
export async function machineResolver(): Promise<ResolverSettings> {
  return parseResolverFile(await readFile(resolverFile, 'utf8').catch(() => ''));
}

/** Answers DNS at an address of the world, with what the machine's name servers say. */
export async function relayDns(world: OwnedNamespaces, host: string, logger: Logger): Promise<EndStep> {
  const place = { host, port: dnsPort };
  const questions = await world.listenDatagrams(place);
  let waiting = 0;
  let closed = false;
  const ask = async (question: Buffer, from: RemoteInfo): Promise<void> => {
    // A raw socket can send from port 0. Node throws when it is told to answer there.
    if (from.port === 0) return;
    const [server] = (await machineResolver()).servers;
    if (server === undefined || waiting >= questionsMax) return;
    waiting++;
    const answer = await askServer(server, question, systemClock);
    waiting--;
    if (answer && !closed) questions.send(answer, from.port, from.address);
  };
  questions.on('message', (question, from) => void ask(question, from));
  questions.on('error', (error) => logger.debug('the DNS relay had an error', { reason: messageOf(error) }));
  const end = serve(await world.listen(place), logger, async () => {
    const [server = ''] = (await machineResolver()).servers;
    return { host: server, port: dnsPort };
  });
  return async () => {
    closed = true;
    questions.close();
    await end();
  };
}

function askServer(server: string, question: Buffer, clock: Clock): Promise<Buffer | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(server.includes(':') ? 'udp6' : 'udp4');
    const settle = (answer?: Buffer): void => {
      timer.cancel();
      socket.close();
      resolve(answer);
    };
    const timer = clock.after(answerTimeoutMs, () => settle(), { unref: true });
    socket.once('message', settle);
    socket.once('error', () => settle());
    socket.send(question, dnsPort, server);
  });
}

function serve(
  listener: Server,
  logger: Logger,
  destinationOf: (client: Socket) => DialTarget | Promise<DialTarget>,
): EndStep {
  const sockets = new Set<Socket>();
  const track = (socket: Socket): void => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    socket.on('error', (error) => logger.debug('a connection out of the cluster broke', { reason: messageOf(error) }));
  };
  const join = async (client: Socket): Promise<void> => {
    track(client);
    try {
      const upstream = await dialTcp(await destinationOf(client));
      track(upstream);
      if (client.destroyed) upstream.destroy();
      else joinSockets(client, upstream);
    } catch {
      // The pod gets a reset, as if it had connected to the target directly.
      client.resetAndDestroy();
    }
  };
  listener.on('connection', (client: Socket) => void join(client));
  return async () => {
    const closed = new Promise<void>((resolve) => listener.close(() => resolve()));
    for (const socket of sockets) socket.destroy();
    await closed;
  };
}
