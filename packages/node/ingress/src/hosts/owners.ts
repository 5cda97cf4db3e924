/**
 * Decides which namespaces may use a host: the namespace that used it first, or the namespaces that an administrator
 * lists on the IngressClass. The owner of a wildcard also owns the hosts that the wildcard matches, except for hosts
 * that another namespace used earlier.
 */
import type { Annotation, IngressClass } from '@flotilla/api';
import { type Claim, anyHost, hostKey, wildcardFor } from './claims.ts';

/**
 * Lets several namespaces share an Ingress host. Each entry is `HOST=NAMESPACE,NAMESPACE` or `HOST=*`, and entries are
 * separated by spaces.
 */
const sharedHostsAnnotation = 'flotilla.dev/shared-hosts' satisfies Annotation<{
  on: 'IngressClass';
  value: 'text';
  writer: 'administrator';
  isPublic: true;
}>;

export interface SharedHosts {
  /** Maps each shared host key to the namespaces that may use it. `*` means all namespaces. */
  readonly namespaces: ReadonlyMap<string, ReadonlySet<string>>;
  /** One warning for each annotation entry that cannot be parsed. Such entries are ignored. */
  readonly problems: readonly { readonly ingressClass: IngressClass; readonly message: string }[];
}

export interface HostOwners {
  /** Returns the reason why a namespace may not use a host in its Ingresses, or undefined if it may. */
  refusal(namespace: string, host: string): string | undefined;
  /**
   * Returns true if an administrator has chosen this namespace to supply the default backend and certificate for the
   * hosts of other namespaces.
   */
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

/**
 * Determines the owning namespace of each host.
 * @param claims all host claims, as returned by `orderedClaims`
 */
export function hostOwners(claims: readonly Claim[], shared: SharedHosts['namespaces'] = new Map()): HostOwners {
  const owners = new Map<string, Claim>();
  const isListed = (namespace: string, key: string): boolean =>
    shared.get(key)?.has(namespace) === true || shared.get(key)?.has('*') === true;
  /**
   * Returns true if the namespace may become the owner of an unowned host. That depends on who may use the wildcard
   * that matches the host.
   */
  const mayTake = (namespace: string, key: string): boolean => {
    const wildcard = wildcardFor(key);
    return shared.has(wildcard)
      ? isListed(namespace, wildcard)
      : (owners.get(wildcard)?.namespace ?? namespace) === namespace;
  };
  for (const claim of claims)
    if (!owners.has(claim.host) && mayTake(claim.namespace, claim.host)) owners.set(claim.host, claim);

  return {
    refusal(namespace, host) {
      const key = hostKey(host);
      if (shared.has(key) ? isListed(namespace, key) : owners.get(key)?.namespace === namespace) return undefined;
      const decisive = shared.has(key) || owners.has(key) ? key : wildcardFor(key);
      const subject = host === anyHost ? 'Requests for hosts that no rule names belong' : `The host ${host} belongs`;
      const through = decisive === key ? '' : ` through the wildcard ${wildcardFor(host)}`;
      const annotation = `the IngressClass's annotation ${sharedHostsAnnotation}`;
      if (shared.has(decisive))
        return `${subject} to other namespaces${through}. An administrator can add ${namespace} to them in ${annotation}`;
      const { namespace: owner, isUnused } = owners.get(decisive) ?? {};
      if (isUnused)
        return `${subject} to namespace ${owner}${through}, which has deleted its rule. To take over, remove this rule and add it again later, or have an administrator add ${host || '*'}=${namespace} to ${annotation}`;
      const entry = `${host || '*'}=${owner},${namespace}`;
      return `${subject} to namespace ${owner}${through}. To share, an administrator can add ${entry} to ${annotation}`;
    },
    suppliesDefaults: (namespace) => shared.get(anyHost)?.has(namespace) === true,
  };
}
