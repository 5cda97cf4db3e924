/**
 * The entry point `@flotilla/cluster/observe`. It exports the administrator's clients, and functions that read the
 * state of a running cluster with them.
 */
export { openAdminClients, openStoreClient } from '../components/admin.ts';
export { type ClusterView, type PodView, type ReadObjects, nodeView, observeCluster, podView } from './cluster-view.ts';
export { type ElectionReader, followElections, openElectionReader, readElections } from './elections.ts';
