/**
 * Reserves ports for programs that must be configured with a port before they listen. The ports are below the ephemeral
 * range, so no outgoing connection can take one in the meantime. No port is returned twice, because the program that
 * got it may not be listening yet, or may be temporarily stopped.
 */
import net from 'node:net';

/**
 * The range from which ports are reserved. It must end below 20000, where local clusters begin to choose their ports,
 * because clusters and tests do not see each other's locks. It begins above the default ports of Kubernetes components.
 */
const [firstPort, portCount] = [10_300, 9_700];
const given = new Set<number>();

export async function reservePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await reservePort());
  return ports;
}

export async function reservePort(): Promise<number> {
  while (given.size < portCount) {
    const port = firstPort + Math.floor(Math.random() * portCount);
    if (given.has(port)) continue;
    given.add(port);
    if ((await claim(port)) && (await isFree(port))) return port;
  }
  throw new Error(`this process has already tried all ${portCount} ports that tests can reserve`);
}

/**
 * Locks a port against tests in other processes, and returns false if another process holds the lock. The lock is an
 * abstract Unix socket named after the port, which Linux releases when this process exits.
 */
async function claim(port: number): Promise<boolean> {
  if (process.platform !== 'linux') return true;
  return (await listening({ path: `\0flotilla-test-port-${port}` }))?.unref() !== undefined;
}

async function isFree(port: number): Promise<boolean> {
  const server = await listening({ host: '127.0.0.1', port });
  if (server) await new Promise((resolve) => server.close(resolve));
  return server !== undefined;
}

/** Starts a server that listens on the address. Returns undefined if that fails because the address is in use. */
function listening(address: net.ListenOptions): Promise<net.Server | undefined> {
  const server = net.createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(undefined));
    server.listen({ ...address, exclusive: true }, () => resolve(server));
  });
}
