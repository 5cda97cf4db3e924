/** This file defines the names and paths that the parent cluster, the agent and the CLI commands share. */
import type { Annotation } from '@flotilla/api';

export const parentAddon = 'multicluster';
export const agentAddon = 'multicluster-agent';

/**
 * The add-on's system namespace. In a parent cluster it contains the hubs' Service and Leases, and in a child cluster
 * the membership Secret.
 */
export const systemNamespace = 'clusternet-system';
/**
 * The namespace of the child clusters' ServiceAccounts. They are not in each child's dedicated namespace, because users
 * need access to that namespace to write Localizations (per-cluster overrides).
 */
export const childrenNamespace = 'clusternet-children';

export const invitedGroup = 'system:bootstrappers:clusternet:register-cluster-token';
/** The name of the ClusterRole that is bound to each child cluster's agent in the child's dedicated namespace. */
export const childRole = 'clusternet:child';
/** The SHA-256 hash of a secret known only to the registering child. */
export const secretHashAnnotation = 'flotilla.dev/secret-hash' satisfies Annotation<{
  on: 'ClusterRegistrationRequest';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;

export const proxiesApi = { group: 'proxies.clusternet.io', version: 'v1alpha1' };
export const hubApis = [{ group: 'shadow', version: 'v1alpha1' }, proxiesApi];
export const proxiesRoot = `/apis/${proxiesApi.group}/${proxiesApi.version}`;

/**
 * Returns the API path of a child cluster's socket, the endpoint of its tunnel.
 * @param cluster the child cluster's name or ID
 */
export const socketPath = (cluster: string): string => `${proxiesRoot}/sockets/${cluster}`;

/**
 * The prefix that is added to the parent's user and group names in requests to a child cluster, so that they cannot
 * match the child's own users and groups.
 */
export const visitorPrefix = 'parent:';

/** Returns the name of the ClusterRegistrationRequest of the child cluster with this ID. */
export const requestName = (clusterId: string): string => `clusternet-${clusterId}`;
