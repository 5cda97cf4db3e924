/**
 * Starts a cluster that has only Flotilla API servers and their store, so that the benchmark is the only client, and
 * provides connections to each API server.
 */
import type { Subject } from '@flotilla/base/certificate';
import { type Cluster, type Teardown, startCluster } from '#support/cluster.js';
import { type Tls, readClientTls } from './client-tls.ts';
import { Connection } from './connection.ts';

export interface Caller {
  readonly tls: Tls;
  /**
   * Opens a connection to an API server as this user.
   * @param endpoint the `host:port` of the API server. Default: the first API server.
   */
  readonly connect: (endpoint?: string) => Promise<Connection>;
}

export interface OwnServers {
  readonly cluster: Cluster;
  /** The `host:port` of each API server. */
  readonly endpoints: readonly string[];
  readonly admin: Caller;
  callerAs(subject: Subject): Promise<Caller>;
}

export async function startOwnServers(scope: Teardown, apiServers: number): Promise<OwnServers> {
  const cluster = await startCluster(scope, { apiServers, schedulers: 0, controllers: 0, kubelets: 0 });
  const endpoints = cluster.running().apiServers.map(({ endpoint }) => endpoint);
  const callerAs = async (subject: Subject): Promise<Caller> => {
    const tls = await readClientTls(subject, cluster);
    return {
      tls,
      connect(endpoint = endpoints[0]) {
        const { hostname, port } = new URL(`https://${endpoint}`);
        return Connection.open({ host: hostname, port: Number(port), ...tls });
      },
    };
  };
  return {
    cluster,
    endpoints,
    callerAs,
    admin: await callerAs({ commonName: 'bench', organization: 'system:masters' }),
  };
}
