/** The addresses at which the controller listens. Each serves whether or not the others can. */
import { type EndStep, type Logger, endAll, errorMessageOf } from '@flotilla/base';
import type { Accept, ListenOptions, Listening } from './proxy/listeners.ts';
import type { EntryPoints } from './status.ts';

export interface EntryPointOptions extends ListenOptions {
  /** Further ports at 127.0.0.1, to which clients resolve `NAME.localhost`. Default: none. */
  readonly localhostPorts?: Pick<Listening, 'http' | 'https'> | undefined;
  /**
   * Opens listeners in the pods' network, if that is not the controller's. It is called before the first Ingress gets its address, and
   * again if it has failed. Default: none.
   */
  readonly listenForPods?: ((accept: Accept) => Promise<EndStep>) | undefined;
  readonly logger: Logger;
}

interface Listener {
  readonly place: ListenOptions;
  /** Its name in the status of Ingresses. */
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
    /** The ports at `address`, once they are open. */
    ports: (): Pick<Listening, 'http' | 'https'> | undefined => listeners[0]?.open,
    /** The addresses and ports that are open, as Ingresses show them in their status. */
    list: (): EntryPoints =>
      listeners.flatMap(({ shown, open }) =>
        open ? { ...shown, ports: [open.http, open.https].map((port) => ({ port, protocol: 'TCP' })) } : [],
      ),
    /** Opens the listeners that are not open yet, and returns the problems of those that fail. */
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
