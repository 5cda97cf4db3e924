/** Lists the addresses at which machines of other sites reach the API servers. */
import { type Node, readTunnelReport } from '@flotilla/api';
import { joinHostPort } from '@flotilla/api/urls';
import { machinePorts } from '../spec.ts';

/** Returns `host:port` for each `--external-address` of the given servers. */
export function externalApiServers(servers: readonly Node[]): readonly string[] {
  return servers
    .flatMap((node) => readTunnelReport(node)?.externalAddresses ?? [])
    .map((host) => joinHostPort({ host, port: machinePorts.api }));
}
