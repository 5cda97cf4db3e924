/**
 * Tells a missing namespace from a missing permission. Deleting a namespace deletes the controller's Role in it, so the
 * API server answers 403 in both cases.
 */
import { namespaces } from '@flotilla/api';
import type { Logger } from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import { isForbidden, isNotFound } from '../transport/errors.ts';

/** `missing` includes a namespace that is being deleted. `unknown` is the result during an outage. */
type NamespaceState = 'present' | 'missing' | 'unknown';

export interface MissingNamespaces {
  /** Looks a namespace up after a call in it was forbidden. One that the controller may not get counts as present. */
  lookUp(namespace: string | undefined, signal: AbortSignal): Promise<NamespaceState>;
  /** Logs that a missing namespace has returned, if it has. Call it after a successful list in the namespace. */
  noteReadable(namespace: string | undefined, signal: AbortSignal): Promise<void>;
}

interface TrackingOptions {
  readonly client: ApiClient;
  /** The controller can't run without this namespace, so its roles have no rule for looking it up. */
  readonly leaseNamespace: string;
  readonly logger: Logger;
}

/** Logs once when a namespace is found missing, and once when it has returned. */
export function trackMissingNamespaces({ client, leaseNamespace, logger }: TrackingOptions): MissingNamespaces {
  const missing = new Set<string | undefined>();
  const lookUp: MissingNamespaces['lookUp'] = async (namespace, signal) => {
    if (!namespace || namespace === leaseNamespace) return 'present';
    const state = await readState(client, namespace, signal);
    if (state === 'present' && missing.delete(namespace)) logger.info('a namespace has returned', { namespace });
    if (state === 'missing' && !missing.has(namespace)) {
      missing.add(namespace);
      logger.warn('skipping a namespace that does not exist or is being deleted', { namespace });
    }
    return state;
  };
  return {
    lookUp,
    async noteReadable(namespace, signal) {
      if (missing.has(namespace)) await lookUp(namespace, signal);
    },
  };
}

async function readState(client: ApiClient, name: string, signal: AbortSignal): Promise<NamespaceState> {
  try {
    const { metadata } = await client.resource(namespaces).get({ name }, { signal });
    return metadata.deletionTimestamp === undefined ? 'present' : 'missing';
  } catch (error) {
    if (isNotFound(error)) return 'missing';
    return isForbidden(error) ? 'present' : 'unknown';
  }
}
