/**
 * Ports for programs that must be told theirs before they listen. They lie below those that systems give to outgoing connections, so none
 * of these takes one meanwhile. No port is given out twice: the program that got it may not listen yet, or may be away for a while.
 */
import net from 'node:net';

const lowest = 10_240;
const highest = 32_767;
const given = new Set<number>();

export async function reservePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await reservePort());
  return ports;
}

export async function reservePort(): Promise<number> {
  for (;;) {
    const port = lowest + Math.floor(Math.random() * (highest - lowest));
    if (given.has(port)) continue;
    given.add(port);
    if ((await claim(port)) && (await isFree(port))) return port;
  }
}

/** Tests in other processes keep off a port while its name is taken. Linux frees such a name when this process ends. */
async function claim(port: number): Promise<boolean> {
  if (process.platform !== 'linux') return true;
  return (await listening({ path: `\0flotilla-test-port-${port}` }))?.unref() !== undefined;
}

async function isFree(port: number): Promise<boolean> {
  const server = await listening({ host: '127.0.0.1', port });
  if (server) await new Promise((resolve) => server.close(resolve));
  return server !== undefined;
}

/** Undefined when somebody has the address. */
function listening(address: net.ListenOptions): Promise<net.Server | undefined> {
  const server = net.createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(undefined));
    server.listen({ ...address, exclusive: true }, () => resolve(server));
  });
}
