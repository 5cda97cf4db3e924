/** Gives a dry run its view of the cluster, through which nothing can be changed. */
import type { KubeObject } from '@flotilla/api';
import { type ApiClient, clientOver } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { Site } from '../../project/cluster/project-state.ts';
import type { Session } from './session.ts';

/** The read-only commands that open their own connections to containers. */
const connectingCommands = new Set(['logs', 'top']);

function refuse(): never {
  throw new OperatingError('COMPOSE_UNSUPPORTED', 'this step has no preview for --dry-run. Nothing was changed.');
}

/** Returns a client that refuses writes, and whose lists have only the objects that `isListed` accepts. */
export function toReadOnlyClient(
  { transport }: ApiClient,
  isListed: (object: KubeObject) => boolean = () => true,
): ApiClient {
  const reading: ApiClient['transport'] = {
    protocol: () => transport.protocol(),
    discover: (options) => transport.discover(options),
    get: (ref, options) => transport.get(ref, options),
    watch: (ref, options) => transport.watch(ref, options),
    async list(ref, options) {
      const list = await transport.list(ref, options);
      return { ...list, items: list.items.filter(isListed) };
    },
    create: refuse,
    update: refuse,
    patch: refuse,
    delete: refuse,
    close: () => transport.close(),
  };
  return clientOver(reading, { fieldManager: 'flotilla-compose', fence: undefined });
}

/** Withholds the server's address and credentials, with which hooks, signals and `exec` bypass the API client. */
export function restrictAccess(access: Session['access'], command: string): Session['access'] {
  if (connectingCommands.has(command)) return access;
  return {
    get server() {
      return refuse();
    },
  };
}

/** Returns the site as later steps would find it if the objects had been deleted. */
export function withoutObjects<T extends Site>(site: T, objects: readonly KubeObject[]): T {
  const uids = new Set(objects.map(({ metadata }) => metadata.uid));
  return { ...site, api: toReadOnlyClient(site.api, ({ metadata }) => !uids.has(metadata.uid)) };
}
