/**
 * An ordinary user may not listen on privileged ports (below 1024). Such a load balancer port is served 8000 higher.
 */
import { createServer } from 'node:net';
import type { Service, ServicePort } from '@flotilla/api';
import { codeOf } from '@flotilla/base';

const firstFreePort = 1024;
const offset = 8000;

/** Undefined for a port that needs no substitute, and where the service itself has the higher port too. */
export function substitutePortOf({ spec }: Service, { port, protocol = 'TCP' }: ServicePort): number | undefined {
  const isTaken = spec.ports?.some((other) => other.port === port + offset && (other.protocol ?? 'TCP') === protocol);
  return port >= firstFreePort || isTaken === true ? undefined : port + offset;
}

/**
 * True if this process may not bind the port. Only trying tells, because sysctls and capabilities count as well as the
 * user.
 */
export function isPortRefused(port: number): Promise<boolean> {
  if (port >= firstFreePort) return Promise.resolve(false);
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(codeOf(error) === 'EACCES'));
    server.listen({ host: '127.0.0.1', port }, () => server.close(() => resolve(false)));
  });
}
