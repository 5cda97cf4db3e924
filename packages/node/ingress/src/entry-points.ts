/**
 * Manages the addresses on which the ingress controller listens. If one address cannot be bound, the others are still
 * served.
 */
import { type EndStep, type Logger, endAll, errorMessageOf } from '@flotilla/base';
import type { Accept, ListenOptions, Listening } from './proxy/listeners.ts';
import { type PortPair, substituteOffset } from './routes/https-redirect.ts';
import type { EntryPoints } from './status.ts';

export interface EntryPointOptions extends ListenOptions {
  /**
   * Additional ports to listen on at 127.0.0.1, the address to which clients resolve `NAME.localhost`. Default: none.
   */
  readonly localhostPorts?: Pick<Listening, 'http' | 'https'> | undefined;
  /**
   * Opens listeners in the pods' network namespace, if the controller runs in a different one. It is called before the
   * first Ingress gets its address, and is retried if it fails. Default: no such listeners are opened.
   */
  readonly listenForPods?: ((accept: Accept) => Promise<EndStep>) | undefined;
  readonly logger: Logger;
}

interface Listener {
  readonly place: ListenOptions;
  /** The IP address or hostname under which this listener is published in the status of Ingresses. */
  readonly shown: EntryPoints[number];
  open?: Listening;
}

export function createEntryPoints(options: EntryPointOptions) {
  const { address, httpPort, httpsPort, localhostPorts, listenForPods, logger } = options;
  const listeners: Listener[] = [{ place: { address, httpPort, httpsPort }, shown: { ip: address } }];
  if (localhostPorts) {
    const place = { address: '127.0.0.1', httpPort: localhostPorts.http, httpsPort: localhostPorts.https };
    listeners.push({ place, shown: { hostname: 'localhost' } });
  }
  let closeForPods: EndStep | undefined;
  return {
    /** Returns the HTTP and HTTPS ports that are bound at `address`, or undefined if they are not open yet. */
    ports: (): Pick<Listening, 'http' | 'https'> | undefined => listeners[0]?.open,
    /** Returns the ports that belong together. A worker opens none, so it lists those that its parent may have. */
    portPairs: (): readonly PortPair[] =>
      listeners.flatMap(({ open, place: { httpPort: http, httpsPort: https } }): readonly PortPair[] => {
        const substitute = (port: number): number => (port < 1024 ? port + substituteOffset : port);
        return open
          ? [open]
          : [
              { http, https },
              { http: substitute(http), https: substitute(https) },
            ];
      }),
    /** Returns the open addresses and ports, in the format of an Ingress's status. */
    list: (): EntryPoints =>
      listeners.flatMap(({ shown, open }) =>
        open ? { ...shown, ports: [open.http, open.https].map((port) => ({ port, protocol: 'TCP' })) } : [],
      ),
    /** Opens the listeners that are not open yet. Returns an error message for each listener that fails to open. */
    async open(accept: Accept): Promise<readonly string[]> {
      const { listen } = await import('./proxy/listeners.ts');
      const problems: string[] = [];
      const report = (reason: string): undefined => {
        logger.warn('failed to listen', { reason });
        problems.push(reason);
      };
      for (const listener of listeners.filter(({ open }) => !open)) {
        try {
          listener.open = await listen(listener.place, accept);
          logger.info('serving', { ...listener.shown, http: listener.open.http, https: listener.open.https });
        } catch (error) {
          report(errorMessageOf(error));
        }
      }
      closeForPods ??= await listenForPods?.(accept).catch((error: unknown) =>
        report(`Pods can't reach the ingress controller: ${errorMessageOf(error)}`),
      );
      return problems;
    },
    close: (): Promise<void> => endAll([() => closeForPods?.(), ...listeners.flatMap(({ open }) => open?.close ?? [])]),
  };
}
