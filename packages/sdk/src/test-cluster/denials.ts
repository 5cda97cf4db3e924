/** Collects the calls of an operator that RBAC has denied, and has not allowed since. */
import { classifyRejection } from '@flotilla/api';
import { type ApiClient, isForbidden, type withFaults } from '@flotilla/api-client';
import { ifFound, namespaces } from './requests.ts';

interface Denials {
  readonly record: NonNullable<Parameters<typeof withFaults>[1]>;
  /** Returns the messages of the denials. Those in a namespace that was deleted, along with its Role, are left out. */
  list(): Promise<readonly string[]>;
}

export function trackDenials(client: ApiClient): Denials {
  const denials = new Map<string, Promise<string | undefined>>();
  return {
    record({ verb, ref }, error) {
      const key = [verb, ref.group, ref.resource, ref.subresource, ref.namespace].join();
      if (error === undefined) denials.delete(key);
      if (!isForbidden(error) || classifyRejection(error.status) !== 'unauthorized') return;
      // A denial still counts if its namespace is deleted later.
      const judge = async (earlier: Promise<string | undefined> | undefined): Promise<string | undefined> =>
        (await earlier) ?? (ref.namespace && (await isMissing(client, ref.namespace)) ? undefined : error.message);
      denials.set(key, judge(denials.get(key)));
    },
    list: async () => (await Promise.all(denials.values())).filter((message) => message !== undefined),
  };
}

/** Returns true if the namespace is absent or being deleted, and false if it is active or the lookup fails. */
async function isMissing(client: ApiClient, namespace: string): Promise<boolean> {
  try {
    const found = await ifFound(client.resource(namespaces).get({ name: namespace }));
    return !found || found.metadata.deletionTimestamp !== undefined;
  } catch {
    return false;
  }
}
