/**
 * The egress providers slirp4netns and pasta, which translate between a tap device in the gateway's namespace and
 * sockets on the host. Their sockets do not count against this process's file descriptor limit; nftables rules limit
 * the connections of each pod.
 */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { assert, endAfter, findTemporaryDirectory, poll, systemClock, timeoutSignal } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { isInstalled, registerCleanupHook, removeTreeScript } from '@flotilla/linux';
import { type ProviderChild, startChild } from './child.ts';
import type { GatewayNamespace, Provider, ProviderContext } from './provider.ts';

/**
 * The addresses on the tap device. The range is link-local, so that it does not shadow any network that the machine can
 * reach. slirp4netns always uses `.2` as the router's address.
 */
const link = { cidr: '169.254.243.0/24', address: '169.254.243.100', router: '169.254.243.2' };
const rules = readScript(new URL('./tap-rules.sh', import.meta.url));
const pastaRules = readScript(new URL('./pasta-rules.sh', import.meta.url));
/**
 * The gateway's network namespace is passed to the helper as its stdin. pasta drops the capabilities that it would need
 * to open another process's namespace by path, and closes all descriptors except 0, 1 and 2.
 */
const networkOnStdin = '/proc/self/fd/0';
/**
 * The command prefix that gives a helper its own mount namespace. The sandbox of slirp4netns 1.2.0 unmounts its old
 * root after making only `/` private. Run by root on a machine with shared mounts, as under systemd, that would also
 * unmount the machine's /proc, /dev/pts and cgroups.
 */
const ownMounts = ['unshare', '--mount', '--propagation=slave'];

export const startSlirp: Provider = async (context) => {
  const helper = await startHelper(context, 'slirp4netns', [
    '--disable-host-loopback',
    '--disable-dns',
    '--enable-sandbox',
    '--enable-seccomp',
    '--ready-fd=1',
    '--mtu=65520',
    `--cidr=${link.cidr}`,
    '--netns-type=path',
    networkOnStdin,
    'egress',
  ]);
  assert(helper.child.stdout instanceof Readable, 'stdout is a pipe');
  await helper.unlessEnded(once(helper.child.stdout, 'data'));
  return helper;
};

export const startPasta: Provider = async (context) => {
  // Register the cleanup before making the directory, so that a kill at any moment leaves no directory behind.
  const directory = join(findTemporaryDirectory(), `flotilla-pasta-${randomUUID()}`);
  const cleanup = registerCleanupHook(removeTreeScript, [directory]);
  const pidFile = join(directory, 'pid');
  try {
    mkdirSync(directory, { mode: 0o700 });
    const helper = await startHelper(context, 'pasta', [
      '--foreground',
      '--quiet',
      '--ipv4-only',
      '--no-dhcp',
      '--no-map-gw',
      '--runas=0',
      `--pid=${pidFile}`,
      '--tcp-ports=none',
      '--udp-ports=none',
      '--tcp-ns=none',
      '--udp-ns=none',
      '--ns-ifname=egress',
      `--address=${link.address}`,
      '--netmask=24',
      `--gateway=${link.router}`,
      '--no-netns-quit',
      '--netns-only',
      `--netns=${networkOnStdin}`,
    ]);
    const isReady = (): boolean => existsSync(pidFile) && readFileSync(pidFile).length > 0;
    const over = new AbortController();
    await helper
      .unlessEnded(poll(isReady, { clock: systemClock, interval: 5, signal: over.signal }))
      .finally(() => over.abort());
    await checkForwards(context.gateway).catch((error: unknown) => endAfter(error, [() => helper.close()]));
    return helper;
  } finally {
    await cleanup.execute();
  }
};

async function startHelper(context: ProviderContext, program: string, args: readonly string[]): Promise<ProviderChild> {
  const { gateway, internal, limits } = context;
  if (!isInstalled(program)) throw new Error('it is not installed');
  const ranges = [...internal, link.cidr].join(', ');
  const script = program === 'pasta' ? `${rules}\n${pastaRules}` : rules;
  await gateway.run(script, [link.address, link.router, ranges, String(limits.connections), String(limits.udpFlows)]);
  const network = openSync(gateway.network, 'r');
  try {
    const argv = [...ownMounts, 'setpriv', '--pdeathsig=KILL', program, ...args];
    return startChild(gateway.enterUser, argv, [network, 'pipe', 'pipe']);
  } finally {
    closeSync(network);
  }
}

const trialTimeoutMs = 15_000;

/**
 * Checks that pasta really forwards traffic, by connecting from the gateway's namespace to a temporary server on the
 * machine. The check is needed because pasta's versions differ considerably.
 */
async function checkForwards({ dial }: GatewayNamespace): Promise<void> {
  const addresses = Object.values(networkInterfaces()).flatMap((all) => all ?? []);
  const host = addresses.find(({ family, internal }) => family === 'IPv4' && !internal)?.address;
  if (host === undefined) throw new Error('the machine has no IPv4 address');
  const server = createServer((socket) => socket.on('error', () => socket.destroy()).resume()).listen(0, host);
  await once(server, 'listening');
  try {
    const { port } = server.address() as AddressInfo;
    (await dial({ host, port }, { signal: timeoutSignal(trialTimeoutMs) })).destroy();
  } finally {
    server.close();
  }
}
