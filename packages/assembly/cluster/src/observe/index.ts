/** `@flotilla/cluster/observe`: the administrator's clients, and what they show of a running cluster. */
export { openAdminClients, openStoreClient } from '../components/admin.ts';
export { type ClusterView, type PodView, type ReadObjects, nodeView, observeCluster, podView } from './cluster-view.ts';
export { type ElectionReader, followElections, openElectionReader, readElections } from './elections.ts';
