/**
 * Egress for sandboxed pods: they reach whatever this machine reaches over TCP and UDP, and its name servers. A pod's
 * connection is terminated here, and a second one is opened from the machine's own network.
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
import { type NodeNetworksOptions, openEgress, type OwnedNamespaces } from '@flotilla/runtime';
import { type NetworkSpec, gatewayCidr } from '../../spec.ts';
import { type EgressContext, forwardDatagrams } from './udp-egress.ts';

/** The addresses inside the cluster namespaces. Kept namespaces are recognized by its JSON, so the order of its fields matters. */
export interface SandboxNetwork extends Pick<NetworkSpec, 'ipv6' | 'dns'> {
  readonly serviceRange: string;
  readonly nodes: NodeNetworksOptions['nodes'];
}

/** Sets up and serves egress for each IP family of the cluster. @throws OperatingError `EGRESS_FAILED` */
export async function forwardEgress(
  namespaces: OwnedNamespaces,
  network: SandboxNetwork,
  context: EgressContext,
): Promise<EndStep> {
  const own = ownRanges(network);
  const endings: EndStep[] = [];
  const open = async (family: IpFamily, outside: readonly string[]): Promise<void> => {
    const { connections, datagrams } = await openEgress(namespaces, { family, own, outside });
    endings.push(serve(connections, context.logger, wantedTarget), forwardDatagrams(datagrams, context));
  };
  try {
    await open('IPv4', ['0.0.0.0/0']);
    if (network.ipv6) await open('IPv6', await hostIpv6Ranges());
    return () => endAll(endings);
  } catch (error) {
    return await endAfter(error, endings);
  }
}

function wantedTarget({ localAddress = '', localPort = 0 }: Socket): DialTarget {
  return { host: localAddress, port: localPort };
}

function ownRanges({ serviceRange, nodes, ipv6 }: SandboxNetwork): readonly string[] {
  const pods = nodes.flatMap((node) => [node.podCidr, ...(node.ipv6 ? [node.ipv6.podCidr] : [])]);
  return [gatewayCidr, serviceRange, ...pods, ...(ipv6 ? [ipv6.gateway, ipv6.serviceCidr] : [])];
}

/** RTF_REJECT: an unreachable route. */
const rejectFlag = 0x200;

/**
 * The IPv6 ranges to which this machine has a route now. The proxy accepts a connection before it has tried the
 * target, so on a machine without IPv6 a pod would believe that IPv6 works, and never fall back to IPv4.
 */
async function hostIpv6Ranges(): Promise<readonly string[]> {
  const rows = (await readFile('/proc/net/ipv6_route', 'utf8')).split('\n').map((line) => line.split(/\s+/));
  return rows.flatMap(([address, length, , , , , , , flags]) =>
    flags === undefined || Number(`0x${flags}`) & rejectFlag
      ? []
      : `${ipText(BigInt(`0x${address}`), 'IPv6')}/${Number(`0x${length}`)}`,
  );
}

const resolverFile = '/etc/resolv.conf';
const dnsPort = 53;
/** As in the C library's resolver. */
const answerTimeoutMs = 5000;
/** Maximum number of pending queries. More are dropped, and their senders retry. */
const maxQueries = 1000;

/** The DNS settings of this machine; empty where it has no resolver file. */
export async function hostResolver(): Promise<ResolverSettings> {
  return parseResolverFile(await readFile(resolverFile, 'utf8').catch(() => ''));
}

/** Answers DNS at an address inside the namespaces, by asking the machine's name servers. */
export async function relayDns(namespaces: OwnedNamespaces, host: string, logger: Logger): Promise<EndStep> {
  const place = { host, port: dnsPort };
  const queries = await namespaces.listenDatagrams(place);
  let waiting = 0;
  let closed = false;
  const ask = async (query: Buffer, from: RemoteInfo): Promise<void> => {
    // A raw socket can send from port 0. Node throws when it is told to answer there.
    if (from.port === 0) return;
    const [server] = (await hostResolver()).servers;
    if (server === undefined || waiting >= maxQueries) return;
    waiting++;
    const answer = await askServer(server, query, systemClock);
    waiting--;
    if (answer && !closed) queries.send(answer, from.port, from.address);
  };
  queries.on('message', (query, from) => void ask(query, from));
  queries.on('error', (error) => logger.debug('the DNS relay had an error', { reason: messageOf(error) }));
  const end = serve(await namespaces.listen(place), logger, async () => {
    const [server = ''] = (await hostResolver()).servers;
    return { host: server, port: dnsPort };
  });
  return async () => {
    closed = true;
    queries.close();
    await end();
  };
}

function askServer(server: string, query: Buffer, clock: Clock): Promise<Buffer | undefined> {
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
    socket.send(query, dnsPort, server);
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
    socket.on('error', (error) => logger.debug('egress connection failed', { reason: messageOf(error) }));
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
