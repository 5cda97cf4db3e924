/**
 * Two CSI node plugins for tests, written from the published CSI spec. A volume is a directory, and staging and
 * publishing are bind mounts.
 *
 * The arguments are the kubelet's directory and the driver's directory. In the driver's directory, each call is
 * appended to the file `calls`. A file named `fail-METHOD` there makes that method fail with the status code that the
 * file contains, and with a message that quotes the call's secrets.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync, rmdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import {
  type CallContext,
  type Handlers,
  type UnaryHandler,
  RpcError,
  type ServiceTable,
  StatusCode,
  createRpcServer,
  toSafeInteger,
} from '@flotilla/wire';
import { csi, csiNodeService, registrationService } from '@flotilla/wire/csi';

const [kubeletDirectory = '', own = ''] = process.argv.slice(2);
const { Type } = csi.v1.NodeServiceCapability.RPC;
const { Unit } = csi.v1.VolumeUsage;

const isMounted = (path: string): boolean => readFileSync('/proc/self/mountinfo', 'utf8').includes(` ${path} `);

function bind(source: string, target: string): void {
  if (!isMounted(target)) execFileSync('busybox', ['mount', '-o', 'bind', source, target]);
}

function unbind(target: string): void {
  if (isMounted(target)) execFileSync('busybox', ['umount', target]);
}

function dataOf(handle: string): string {
  const path = join(own, 'volumes', handle);
  mkdirSync(path, { recursive: true, mode: 0o755 });
  return path;
}

/**
 * A JSON replacer for logged requests. It omits empty values, because protobuf does not distinguish an empty field from
 * an absent one.
 */
function plain(key: string, value: unknown): unknown {
  if (key === 'required_bytes') return toSafeInteger(value as number);
  const isEmpty = !value || (typeof value === 'object' && Object.keys(value).length === 0);
  return isEmpty ? undefined : value;
}

function serve<T extends ServiceTable>(driver: string, socket: string, table: T, handlers: Handlers<T>): void {
  const logged = Object.entries(handlers as Record<string, UnaryHandler<object, object>>).map(([method, handle]) => [
    method,
    (request: object, context: CallContext) => {
      appendFileSync(join(own, 'calls'), `${JSON.stringify({ driver, method, request }, plain)}\n`);
      const fault = join(own, `fail-${method}`);
      const message = `injected fault with ${JSON.stringify((request as { secrets?: object }).secrets)}`;
      if (existsSync(fault)) throw new RpcError(Number(readFileSync(fault, 'utf8')) as StatusCode, message);
      return handle(request, context);
    },
  ]);
  const server = createRpcServer('flotilla', { onBug: console.error });
  server.add(table, Object.fromEntries(logged) as Handlers<T>);
  rmSync(socket, { force: true });
  createServer((connection) => server.accept(connection)).listen(socket);
  process.on('exit', () => rmSync(socket, { force: true }));
}

function startDriver(name: string, capabilities: readonly csi.v1.NodeServiceCapability.RPC.Type[]): void {
  const endpoint = join(kubeletDirectory, 'plugins', `${name}.sock`);
  serve(name, endpoint, csiNodeService, {
    NodeGetInfo: () => ({
      node_id: `id-of-${name}`,
      max_volumes_per_node: 7,
      accessible_topology: { segments: { [`${name}/zone`]: 'north' } },
    }),
    NodeGetCapabilities: () => ({ capabilities: capabilities.map((type) => ({ rpc: { type } })) }),
    NodeStageVolume({ volume_id: handle, staging_target_path: staging }) {
      bind(dataOf(handle), staging);
      return {};
    },
    NodeUnstageVolume({ staging_target_path: staging }) {
      unbind(staging);
      return {};
    },
    NodePublishVolume({ volume_id: handle, staging_target_path: staging, target_path: target }) {
      if (staging !== '' && !isMounted(staging)) throw new RpcError(StatusCode.FAILED_PRECONDITION, 'not staged');
      if (!existsSync(target)) mkdirSync(target);
      bind(staging || dataOf(handle), target);
      return {};
    },
    NodeUnpublishVolume({ target_path: target }) {
      unbind(target);
      if (existsSync(target)) rmdirSync(target);
      return {};
    },
    NodeExpandVolume: () => ({}),
    NodeGetVolumeStats: () => ({
      usage: [
        { unit: Unit.BYTES, total: 1000, used: 300, available: 700 },
        { unit: Unit.INODES, total: 10, used: 4, available: 6 },
      ],
    }),
  });
  serve(name, join(kubeletDirectory, 'plugins_registry', `${name}-reg.sock`), registrationService, {
    GetInfo: () => ({ type: 'CSIPlugin', name, endpoint, supported_versions: ['1.0.0'] }),
    NotifyRegistrationStatus: () => ({}),
  });
}

startDriver('disk.test', [
  Type.STAGE_UNSTAGE_VOLUME,
  Type.GET_VOLUME_STATS,
  Type.EXPAND_VOLUME,
  Type.SINGLE_NODE_MULTI_WRITER,
]);
startDriver('scratch.test', [Type.VOLUME_MOUNT_GROUP]);
process.on('SIGTERM', () => process.exit(0));
