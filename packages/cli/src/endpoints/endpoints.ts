/** `flotilla endpoints`: prints what a gRPC client needs to reach the store and the API server as the administrator. */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, jsonText } from '@flotilla/base';
import {
  type RunningCluster,
  type StateDirectory,
  certificateFiles,
  packageFiles,
  readRunning,
  shellExports,
  stateDirectoryAt,
  checkStateFormat,
} from '@flotilla/cluster';
import { type ClusterChoice, chooseMachine, chooseRunning } from '../cluster-choice/choose-cluster.ts';

export interface EndpointsFlags extends ClusterChoice {
  readonly output: 'env' | 'json';
}

/** The address and TLS settings of one gRPC service. The four TLS fields are absent if the service does not use TLS. */
interface ServiceAccess {
  /** The service's address, as `host:port`. */
  readonly endpoint: string;
  /**
   * The name to expect in the server's certificate. It is separate from `endpoint` because TLS does not allow an IP
   * address as the server name.
   */
  readonly serverName?: string | undefined;
  readonly caCert?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

type Variables = Readonly<Record<string, string | undefined>>;

interface Endpoints {
  readonly protoDir: string;
  readonly api: ServiceAccess;
  /** How to connect to the store. `endpoints` lists all store members, and `endpoint` is the first of them. */
  readonly store: ServiceAccess & { readonly endpoints: readonly string[] };
}

/**
 * The TLS server name for clients to use. Every serving certificate that Flotilla issues for a store member or an API
 * server includes it.
 */
const ownServerName = 'localhost';

/**
 * Returns the output of `flotilla endpoints`: shell `export` lines, or JSON.
 * @throws OperatingError `NOT_UP`, `NOT_A_SERVER`, `AMBIGUOUS_CLUSTER` or `MACHINE_HIDDEN` if no single running cluster
 *   is found
 */
export function endpointsText(flags: EndpointsFlags): string {
  const machine = chooseMachine(flags);
  const running = machine ? readRunningServer(machine) : chooseRunning(flags);
  const endpoints = describeEndpoints(running, machine ?? stateDirectoryAt(dirname(running.kubeconfig)));
  return flags.output === 'json' ? `${jsonText(endpoints, 2)}\n` : shellExports(toVariables(endpoints));
}

/** Returns the variables that `flotilla endpoints` prints for a local cluster. Those that it unsets are undefined. */
export function localEndpointVariables(running: RunningCluster): Variables {
  return toVariables(describeEndpoints(running, stateDirectoryAt(dirname(running.kubeconfig))));
}

function readRunningServer(state: StateDirectory): RunningCluster {
  checkStateFormat(state);
  if (!existsSync(state.kubeconfig))
    throw new OperatingError('NOT_A_SERVER', "a worker has no administrator's certificates: run this on a server");
  const running = readRunning(state.running);
  if (running) return running;
  throw new OperatingError('NOT_UP', 'Flotilla is not running on this server: `flotilla status` says how to start it');
}

function describeEndpoints(running: RunningCluster, state: StateDirectory): Endpoints {
  const { server, storeEndpoints, storeCredential } = running;
  const admin = certificateFiles(state.pki, 'admin');
  const members = storeEndpoints.map(withoutScheme);
  const [firstMember = ''] = members;
  const isOwnStore = storeCredential !== undefined && dirname(storeCredential.authority) === state.storePki;
  return {
    protoDir: packageFiles.proto,
    api: {
      endpoint: withoutScheme(server),
      serverName: ownServerName,
      caCert: certificateFiles(state.pki, 'ca').certificate,
      cert: admin.certificate,
      key: admin.key,
    },
    store: {
      endpoint: firstMember,
      endpoints: members,
      ...(storeCredential && {
        serverName: isOwnStore ? ownServerName : firstMember.replace(/:\d+$/, ''),
        caCert: storeCredential.authority,
        cert: storeCredential.certificate,
        key: storeCredential.key,
      }),
    },
  };
}

function withoutScheme(url: string): string {
  return url.replace(/^https?:\/\//, '');
}

function toVariables({ protoDir, api, store }: Endpoints): Variables {
  const serviceVariables = (prefix: string, access: ServiceAccess) => ({
    [`${prefix}_ENDPOINT`]: access.endpoint,
    [`${prefix}_SERVER_NAME`]: access.serverName,
    [`${prefix}_CACERT`]: access.caCert,
    [`${prefix}_CERT`]: access.cert,
    [`${prefix}_KEY`]: access.key,
  });
  return {
    FLOTILLA_PROTO_DIR: protoDir,
    ...serviceVariables('FLOTILLA_API', api),
    FLOTILLA_STORE_ENDPOINTS: store.endpoints.join(','),
    ...serviceVariables('FLOTILLA_STORE', store),
  };
}
