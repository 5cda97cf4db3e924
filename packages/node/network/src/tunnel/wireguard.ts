/**
 * Creates the WireGuard link, and configures it with `wg`. All functions throw OperatingError `NETWORK_SETUP_FAILED` if a
 * program fails.
 */
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { isInstalled, outsideService, toolEnvironment } from '@flotilla/linux';
import { joinHostPort } from '@flotilla/api/urls';
import { type Link, wireguard } from '../machine/kernel-network.ts';
import { runTool } from '../machine/run-tool.ts';
import type { Peer } from './tunnel-plan.ts';

export interface DevicePeer {
  readonly publicKey: string;
  /** `host:port`, as it was configured or as the peer's last packet had it. */
  readonly endpoint: string | undefined;
  readonly allowedIps: readonly string[];
  /** Seconds since the epoch, or 0 if there was none. */
  readonly handshakeAtSeconds: number;
  readonly keepaliveSeconds: number;
}

export interface Device {
  readonly publicKey: string;
  readonly port: number;
  readonly peers: readonly DevicePeer[];
}

/** Shorter than the 30 s after which many routers forget a UDP mapping. */
const keepaliveSeconds = 15;
/** WireGuard discards a session of this age, and renews one that is in use well before. */
const sessionSeconds = 180;

const succeeds = async (argv: readonly string[]): Promise<boolean> =>
  (await runProgram(argv, { env: toolEnvironment() })).code === 0;

/** Returns the packages that this machine lacks for WireGuard. Changes nothing, but needs root. */
export async function missingWireguardPackages(): Promise<readonly string[]> {
  const trial = ['unshare', '--net', 'ip', 'link', 'add', wireguard.name, 'type', 'wireguard'];
  const hasLink = isInstalled('wireguard-go') || (await succeeds(trial));
  return [...(isInstalled('wg') ? [] : ['wireguard-tools']), ...(hasLink ? [] : ['wireguard-go'])];
}

export async function readDevice(): Promise<Device> {
  const dump = await runTool(['wg', 'show', wireguard.name, 'dump']);
  const [[, publicKey = '', port] = [], ...peers] = dump
    .trim()
    .split('\n')
    .map((line) => line.split('\t').map((field) => (field === '(none)' ? undefined : field)));
  return {
    publicKey,
    port: Number(port),
    peers: peers.map(([key = '', , endpoint, allowedIps, handshake, , , keepalive]) => ({
      publicKey: key,
      endpoint,
      allowedIps: allowedIps?.split(',') ?? [],
      handshakeAtSeconds: Number(handshake),
      keepaliveSeconds: Number(keepalive) || 0,
    })),
  };
}

/**
 * Reads the device, and first creates it if necessary: in the kernel, or else with `wireguard-go`. That program gets a
 * persistent TUN link, so that its death takes no route with it. It leaves this process's session and systemd unit, and
 * ends when the link is deleted.
 */
export async function openDevice(link: Link | undefined): Promise<Device> {
  const [running] = link ? await Promise.allSettled([readDevice()]) : [];
  if (running?.status === 'fulfilled') return running.value;
  const missing = await missingWireguardPackages();
  if (missing.length > 0) throw new OperatingError('NETWORK_SETUP_FAILED', `install ${missing.join(' and ')}`);
  const isInKernel = link
    ? link.linkinfo?.info_kind === 'wireguard'
    : await succeeds(['ip', 'link', 'add', wireguard.name, 'type', 'wireguard']);
  if (!isInKernel) {
    if (!link) await runTool(['ip', 'tuntap', 'add', wireguard.name, 'mode', 'tun']);
    await runTool(['setsid', '--wait', 'wireguard-go', wireguard.name], outsideService({ leavesService: true }));
  }
  return await readDevice();
}

export function hasSession({ handshakeAtSeconds }: DevicePeer, nowMs: number): boolean {
  return handshakeAtSeconds > 0 && nowMs / 1_000 - handshakeAtSeconds < sessionSeconds;
}

export function hasExpired(peer: DevicePeer, nowMs: number): boolean {
  return peer.handshakeAtSeconds > 0 && !hasSession(peer, nowMs);
}

interface PeerChanges {
  readonly wanted: readonly Peer[];
  /** The peers that this process has configured last. */
  readonly earlier: readonly Peer[];
  readonly present: readonly DevicePeer[];
  readonly nowMs: number;
}

/**
 * Returns the arguments of `wg set` that correct the peers. A peer that is right is not mentioned. One whose session has
 * expired is created anew, because WireGuard would reject its handshakes for good if its clock has been set back.
 */
export function peerCorrections({ wanted, earlier, present, nowMs }: PeerChanges): readonly string[] {
  const wantedKeys = new Set(wanted.map(({ publicKey }) => publicKey));
  const stays = (peer: DevicePeer): boolean => wantedKeys.has(peer.publicKey) && !hasExpired(peer, nowMs);
  const presentByKey = new Map(present.filter(stays).map((peer) => [peer.publicKey, peer]));
  const earlierHosts = new Map(earlier.map(({ publicKey, hosts }) => [publicKey, hosts[0]]));
  const gone = present.filter((peer) => !stays(peer));
  const chooseEndpoint = ({ publicKey, hosts: [host], allowedIps: [podRange = ''] }: Peer): string | undefined => {
    const found = presentByKey.get(publicKey);
    // A node behind NAT that has replaced its key is still where its old key was.
    if (host === undefined) return found ? undefined : gone.find((old) => old.allowedIps.includes(podRange))?.endpoint;
    // WireGuard follows a peer to the address from which it answers, and a working address is left alone.
    const isSettled = found && hasSession(found, nowMs) && (earlierHosts.get(publicKey) ?? host) === host;
    const endpoint = joinHostPort({ host, port: wireguard.port });
    return isSettled || found?.endpoint === endpoint ? undefined : endpoint;
  };
  const changes = wanted.flatMap((peer) => {
    const [found, endpoint] = [presentByKey.get(peer.publicKey), chooseEndpoint(peer)];
    const hasRanges = found?.allowedIps.toSorted().join() === peer.allowedIps.toSorted().join();
    const settings = [
      ...(endpoint === undefined ? [] : ['endpoint', endpoint]),
      ...(hasRanges ? [] : ['allowed-ips', peer.allowedIps.join()]),
      ...(found?.keepaliveSeconds === keepaliveSeconds ? [] : ['persistent-keepalive', String(keepaliveSeconds)]),
    ];
    return settings.length === 0 ? [] : ['peer', peer.publicKey, ...settings];
  });
  return [...gone.flatMap(({ publicKey }) => ['peer', publicKey, 'remove']), ...changes];
}
