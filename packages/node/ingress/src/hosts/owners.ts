/**
 * Decides which namespaces may use a host: the one that used it first, or those that an administrator lists on the IngressClass.
 * A wildcard's owner also owns the hosts that it matches, except for those that another namespace used before.
 */
import type { IngressClass } from '@flotilla/api';
import { type Claim, anyHost, hostKey, wildcardFor } from './claims.ts';

/** On an IngressClass of ours, which no namespaced role can write: `HOST=NAMESPACE,NAMESPACE HOST=*`. */
const sharedHostsAnnotation = 'flotilla.dev/shared-hosts';

export interface SharedHosts {
  /** Host key → the namespaces that may use it. `*` stands for all. */
  readonly namespaces: ReadonlyMap<string, ReadonlySet<string>>;
  /** The entries that can't be read, and so share nothing. */
  readonly problems: readonly { readonly ingressClass: IngressClass; readonly message: string }[];
}

export interface HostOwners {
  /** Returns why a namespace may not use a host of its Ingresses, or undefined if it may. */
  refusal(namespace: string, host: string): string | undefined;
  /** Whether an administrator has chosen this namespace to supply the default backend and certificate for the hosts of others. */
  suppliesDefaults(namespace: string): boolean;
}

export function readSharedHosts(classes: readonly IngressClass[]): SharedHosts {
  const namespaces = new Map<string, ReadonlySet<string>>();
  const problems: SharedHosts['problems'][number][] = [];
  for (const ingressClass of classes) {
    for (const entry of ingressClass.metadata.annotations?.[sharedHostsAnnotation]?.match(/\S+/gu) ?? []) {
      const [, host, list] = /^(\*|(?:\*\.)?[a-z\d.-]+)=(\*|[a-z\d-]+(?:,[a-z\d-]+)*)$/u.exec(entry) ?? [];
      if (host === undefined || list === undefined) {
        const message = `Ignoring "${entry}" in ${sharedHostsAnnotation}: write HOST=NAMESPACE,NAMESPACE or HOST=*, with spaces between entries`;
        problems.push({ ingressClass, message });
        continue;
      }
      const key = host === '*' ? anyHost : hostKey(host);
      namespaces.set(key, new Set([...(namespaces.get(key) ?? []), ...list.split(',')]));
    }
  }
  return { namespaces, problems };
}

/** @param claims the result of `orderedClaims` */
export function hostOwners(claims: readonly Claim[], shared: SharedHosts['namespaces'] = new Map()): HostOwners {
  const owners = new Map<string, string>();
  const isListed = (namespace: string, key: string): boolean =>
    shared.get(key)?.has(namespace) === true || shared.get(key)?.has('*') === true;
  /** Whether the namespace may become the owner of a host that has none. */
  const mayTake = (namespace: string, key: string): boolean => {
    const wildcard = wildcardFor(key);
    return shared.has(wildcard) ? isListed(namespace, wildcard) : (owners.get(wildcard) ?? namespace) === namespace;
  };
  for (const { namespace, host } of claims)
    if (!owners.has(host) && mayTake(namespace, host)) owners.set(host, namespace);

  return {
    refusal(namespace, host) {
      const key = hostKey(host);
      if (shared.has(key) ? isListed(namespace, key) : owners.get(key) === namespace) return undefined;
      const decisive = shared.has(key) || owners.has(key) ? key : wildcardFor(key);
      const subject = host === anyHost ? 'Requests for hosts that no rule names belong' : `The host ${host} belongs`;
      const through = decisive === key ? '' : ` through the wildcard ${wildcardFor(host)}`;
      const annotation = `the IngressClass's annotation ${sharedHostsAnnotation}`;
      if (shared.has(decisive))
        return `${subject} to other namespaces${through}. An administrator can add ${namespace} to them in ${annotation}`;
      const owner = owners.get(decisive);
      const entry = `${host || '*'}=${owner},${namespace}`;
      return `${subject} to namespace ${owner}${through}. To share, an administrator can add ${entry} to ${annotation}`;
    },
    suppliesDefaults: (namespace) => shared.get(anyHost)?.has(namespace) === true,
  };
}
