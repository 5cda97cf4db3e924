/**
 * Chooses a substitute for a privileged load balancer port (below 1024), which an unprivileged user cannot bind. The
 * substitute is the port plus 8000.
 */
import { createServer } from 'node:net';
import type { Service, ServicePort } from '@flotilla/api';
import { errorCodeOf, memoizedWeakly } from '@flotilla/base';

const firstFreePort = 1024;
const offset = 8000;

/**
 * Returns the substitute for a privileged Service port. Returns undefined if the port is not privileged, or if the
 * Service already uses the substitute port.
 */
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
 * Resolves to true if this process is not permitted to bind the port. It tries to bind the port, because the answer
 * depends on sysctls and capabilities as well as on the user.
 */
export function isPortRefused(port: number): Promise<boolean> {
  if (port >= firstFreePort) return Promise.resolve(false);
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(errorCodeOf(error) === 'EACCES'));
    server.listen({ host: '127.0.0.1', port }, () => server.close(() => resolve(false)));
  });
}
