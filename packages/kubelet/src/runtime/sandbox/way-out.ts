/**
 * The way out of a world: the kernel hands TCP connections that leave it to one listener, whose connections have the address that was wanted
 * as their own (`localAddress`, `localPort`). Whoever has the listener connects there from the machine's network. It takes nftables, and Perl,
 * because Node cannot open a socket for addresses that are not its own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { OperatingError } from '@flotilla/base';
import { toolEnvironment } from './tools.ts';
import { type OwnWorld, enterWorld } from './world.ts';

/** The mark that leads a packet to the listener, and the routing table that does it. */
const mark = 1;
const routes = 100;

/**
 * Arguments: the port of the listener; ranges that are the world's own, with commas. Where a bridge filters its frames like packets, they pass
 * these rules too early, and the listener that was chosen for them is forgotten. A kept world has the rules of its earlier owner, which are replaced.
 */
const script = `set -e
port=$1
nft -f - <<END
add table ip way-out
delete table ip way-out
table ip way-out {
  chain leaving {
    type filter hook prerouting priority mangle;
    ip daddr { $2 } accept
    meta l4proto tcp tproxy to :$port meta mark set ${mark} accept
  }
}
END
bridged=/proc/sys/net/bridge/bridge-nf-call-iptables
if [ -e $bridged ]; then echo 0 > $bridged; fi
[ -n "$(ip rule list table ${routes})" ] || ip rule add fwmark ${mark} lookup ${routes}
ip route replace local default dev lo table ${routes}`;

/** Opens the socket, says its port, and becomes Node, which hands it over. Numbers: SOL_IP, IP_TRANSPARENT; F_SETFD. */
const opener = `
use Socket;
socket(my $socket, PF_INET, SOCK_STREAM, 0) or die "socket: $!\\n";
setsockopt($socket, 0, 19, 1) or die "IP_TRANSPARENT: $!\\n";
bind($socket, sockaddr_in(0, INADDR_ANY)) or die "bind: $!\\n";
listen($socket, 511) or die "listen: $!\\n";
fcntl($socket, 2, 0);
exec @ARGV, fileno($socket);`;

const handOver = `
const server = require('net').createServer().listen({ fd: Number(process.argv[1]) }, () =>
  process.send({ port: server.address().port }, server, () => process.exit()));`;

/** @param own ranges whose addresses are in the world. @throws OperatingError `WAY_OUT_FAILED` with what is missing */
export async function openWayOut(world: OwnWorld, own: readonly string[]): Promise<Server> {
  const { server, port } = await openTransparentListener(world);
  try {
    await world.run(script, [String(port), [...own, '127.0.0.0/8', '224.0.0.0/4'].join(', ')]);
    return server;
  } catch (error) {
    server.close();
    throw new OperatingError('WAY_OUT_FAILED', error instanceof Error ? error.message : String(error), {
      cause: error,
    });
  }
}

async function openTransparentListener(world: OwnWorld): Promise<{ readonly server: Server; readonly port: number }> {
  const program = ['perl', '-e', opener, process.execPath, '-e', handOver];
  const child = spawn('nsenter', [...enterWorld(world), ...program], {
    env: toolEnvironment(),
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  });
  const complaint = child.stderr ? text(child.stderr) : Promise.resolve('');
  const handed = once(child, 'message') as Promise<[{ readonly port: number }, unknown]>;
  const [found] = await Promise.race([
    handed.then((message) => [message]),
    once(child, 'exit').then(() => [undefined]),
  ]);
  const server = found?.[1];
  if (server instanceof Server && found) return { server, port: found[0].port };
  throw new OperatingError('WAY_OUT_FAILED', (await complaint).trim() || 'no listener came out of the world');
}
