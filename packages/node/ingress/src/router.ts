/** Serves connections with the routes and certificates of the current Ingresses. */
import { type Ingress, type IngressBlock, findIngressBlocks, isAcmeChallenge } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
import type { Backends } from './backends.ts';
import { type HostOwners, hostOwners } from './hosts/owners.ts';
import { createHttpProxy } from './proxy/http-proxy.ts';
import type { Accept, Servers } from './proxy/listeners.ts';
import { type PortPair, httpsOriginFor } from './routes/https-redirect.ts';
import { type RouteTable, routeTable } from './routes/table.ts';
import type { Certificates } from './tls/certificates.ts';

interface Router {
  /** Replaces the routes and certificates. Calls must not overlap. */
  update(ingresses: readonly Ingress[], owners: HostOwners): Promise<void>;
  /** Makes the next request see the Services' current protections, however long the next `update` takes to come. */
  forgetRoutes(): void;
  /** Returns the block of each current Ingress that has one. */
  blocks(): ReadonlyMap<Ingress, IngressBlock>;
  /** Resolves once the first call to `update` has loaded the routes and certificates. */
  readonly serving: Promise<void>;
  /**
   * Serves a client connection. Before the first `update` and after `close`, it returns false and leaves the connection
   * untouched.
   */
  accept(...connection: Parameters<Accept>): boolean;
  /** Closes all connections. */
  close(): void;
}

export function createRouter(
  backends: Backends,
  {
    portPairs,
    clock,
    logger,
  }: { readonly portPairs: () => readonly PortPair[]; readonly clock: Clock; readonly logger: Logger },
): Router {
  let owners = hostOwners([]);
  let ingresses: readonly Ingress[] = [];
  let table: RouteTable | undefined;
  let blocks: ReadonlyMap<Ingress, IngressBlock> | undefined;
  const currentBlocks = () => (blocks ??= findIngressBlocks(ingresses, backends.services.list()));
  const currentTable = (): RouteTable => (table ??= routeTable(ingresses, owners, currentBlocks()));
  const forgetRoutes = (): void => void (table = blocks = undefined);
  let certificates: Certificates = new Map();
  let servers: Servers | undefined;
  let onServing: () => void;
  const serving = new Promise<void>((resolve) => (onServing = resolve));
  const proxy = createHttpProxy({
    find(destination, client) {
      const mayRedirect = !client.isSecure && !isAcmeChallenge(destination.path);
      const backend = currentTable().find(destination, { mayRedirect });
      if (backend?.isBlocked) return 'blocked';
      if (backend?.settings.redirectsToHttps && mayRedirect)
        return { origin: httpsOriginFor(client.host, portPairs()) };
      if (!backend) return undefined;
      if (backend.isPathRefused) return 'malformed';
      const listTargets = () => backends.targetsOf(backend);
      const [{ rewritten }, { maxBodyBytes }] = [backend, backend.settings];
      return (rewritten ?? maxBodyBytes) === undefined ? listTargets : { listTargets, rewritten, maxBodyBytes };
    },
    clock,
    logger,
  });

  return {
    serving,
    forgetRoutes,
    blocks: currentBlocks,
    async update(currentIngresses, currentOwners) {
      [ingresses, owners] = [currentIngresses, currentOwners];
      forgetRoutes();
      // The TLS and HTTP/2 modules are imported lazily, because most clusters never need them.
      const [{ createServers }, { certificateFor, collectCertificates }] = await Promise.all([
        import('./proxy/listeners.ts'),
        import('./tls/certificates.ts'),
      ]);
      const secret = (namespace: string, name: string) => backends.secrets.get(nameKey({ namespace, name }));
      certificates = collectCertificates({ ingresses, secret, logger });
      const certify = (name: string) =>
        certificateFor(certificates, name, {
          namespaces: currentTable().namespacesOf(name),
          suppliesDefaults: owners.suppliesDefaults,
        });
      servers ??= await createServers({ clock, proxy, certificateFor: certify });
      onServing();
    },
    accept(socket, scheme) {
      servers?.accept(socket, scheme);
      return servers !== undefined;
    },
    close() {
      servers?.close();
      servers = undefined;
      proxy.close();
    },
  };
}
