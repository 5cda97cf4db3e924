/**
 * Builds the environment of a container's process in the process runtime: a small set of base variables, overridden by
 * the pod's variables. The rest of the kubelet's environment is not passed on, because it may contain secrets.
 */
import { delimiter, dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findNodeProgram } from '@flotilla/base/child-process';
import type { KeyValue } from '@flotilla/cri';
import { userName } from '@flotilla/linux';

/** The environment variable that marks all processes of a container. Its value is `<runtime id>/<container id>`. */
export const markerVariable = 'FLOTILLA_CONTAINER';

const passedOn = ['PATH', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'SHELL'];

export interface ProcessEnvironment {
  readonly envs: readonly KeyValue[];
  readonly marker: string;
  /** The pod IP, or undefined for a `hostNetwork` pod. */
  readonly address: string | undefined;
  /** The path prefix of the sockets through which replicas share a port (`share-port.cts`). Default: they share none. */
  readonly replicaSockets?: string | undefined;
  readonly hostname: string;
  /** The container's root directory, which is used as `HOME` and `CONTAINER_ROOT`. */
  readonly home: string;
}

export function processEnvironment(options: ProcessEnvironment): NodeJS.ProcessEnv {
  const { envs, marker, address, replicaSockets, hostname, home } = options;
  const environment: NodeJS.ProcessEnv = {};
  for (const name of passedOn) {
    if (process.env[name] !== undefined) environment[name] = process.env[name];
  }
  // The directory of the kubelet's Node.js is appended to PATH, so that pods can run `node` however it was installed.
  environment['PATH'] = [environment['PATH'], dirname(findNodeProgram())].filter(Boolean).join(delimiter);
  Object.assign(environment, { HOME: home, USER: userName(), HOSTNAME: hostname, CONTAINER_ROOT: home });
  if (address !== undefined) environment['POD_IP'] = address;
  for (const { key, value } of envs) environment[key] = value;
  environment[markerVariable] = marker;
  if (address !== undefined) addPreload(environment, './bind-pod-address.cjs');
  if (replicaSockets !== undefined) {
    environment['FLOTILLA_REPLICA_SOCKETS'] = replicaSockets;
    addPreload(environment, './share-port.cjs');
  }
  return environment;
}

/**
 * Prepends a `--require` of a preload script to NODE_OPTIONS. The path is quoted and its backslashes are doubled,
 * because Node.js splits NODE_OPTIONS at spaces.
 * @param script its path relative to this module, which is also its place in the bundled package
 */
function addPreload(environment: NodeJS.ProcessEnv, script: string): void {
  const quoted = fileURLToPath(new URL(script, import.meta.url))
    .replaceAll('\\', '\\\\')
    .replaceAll('"', '\\"');
  environment['NODE_OPTIONS'] = `--require "${quoted}" ${environment['NODE_OPTIONS'] ?? ''}`.trimEnd();
}
