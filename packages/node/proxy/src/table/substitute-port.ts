/**
 * An ordinary user may not listen on privileged ports (below 1024). Such a load balancer port is served 8000 higher.
 */
import { createServer } from 'node:net';
import type { Service, ServicePort } from '@flotilla/api';
import { errorCodeOf, memoizedWeakly } from '@flotilla/base';

const firstFreePort = 1024;
const offset = 8000;

/** Undefined if the port needs no substitute, or if the Service itself also uses the higher port. */
export function chooseSubstitutePort(
  { spec }: Pick<Service, 'spec'>,
  { port, protocol = 'TCP' }: ServicePort,
): number | undefined {
  return port >= firstFreePort || portsOf(spec).has(`${port + offset}/${protocol}`) ? undefined : port + offset;
}

const portsOf = memoizedWeakly(
  ({ ports = [] }: Service['spec']) => new Set(ports.map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`)),
);

/**
 * True if this process may not bind the port. It has to try, because sysctls and capabilities matter as well as the
 * user.
 */
export function isPortRefused(port: number): Promise<boolean> {
  if (port >= firstFreePort) return Promise.resolve(false);
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(errorCodeOf(error) === 'EACCES'));
    server.listen({ host: '127.0.0.1', port }, () => server.close(() => resolve(false)));
  });
}
