/** The names on which parent, agent and commands agree. */
export const parentAddon = 'multicluster';
export const agentAddon = 'multicluster-agent';

/** In a parent it has the hubs' Service and Leases; in a child, the membership. */
export const systemNamespace = 'clusternet-system';
/** The children's ServiceAccounts are here, and not in their own namespaces, in which users write Localizations. */
export const childrenNamespace = 'clusternet-children';

export const invitedGroup = 'system:bootstrappers:clusternet:register-cluster-token';
/** The ClusterRole that each child has in its namespace. */
export const childRole = 'clusternet:child';
/** On a ClusterRegistrationRequest: the SHA-256 of a secret that only its child knows. */
export const secretHashAnnotation = 'flotilla.dev/secret-hash';

export const proxiesApi = { group: 'proxies.clusternet.io', version: 'v1alpha1' };
export const hubApis = [{ group: 'shadow', version: 'v1alpha1' }, proxiesApi];
export const proxiesRoot = `/apis/${proxiesApi.group}/${proxiesApi.version}`;

/** @param cluster a child's name or ID */
export const socketPath = (cluster: string): string => `${proxiesRoot}/sockets/${cluster}`;

/** A child knows the parent's users and groups with this prefix, so none of them is one of its own. */
export const visitorPrefix = 'parent:';

/** The name of a child's ClusterRegistrationRequest. */
export const requestName = (clusterId: string): string => `clusternet-${clusterId}`;
