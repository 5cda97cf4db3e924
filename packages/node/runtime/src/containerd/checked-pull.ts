/**
 * Pulls images for namespaces that enforce a Pod Security level. containerd follows every redirect, token realm and
 * layer URL that a registry returns, and CRI cannot restrict that. So the kubelet downloads such an image itself,
 * checks each address that it connects to, and imports the image into containerd.
 *
 * Images from a registry that an administrator has configured in containerd are still pulled by containerd, because
 * only containerd knows that registry's mirrors and certificates.
 */
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import {
  type TargetCheck,
  OperatingError,
  checkName,
  createKeyedLock,
  errorCodeOf,
  errorMessageOf,
  isRecord,
  markHandled,
  removeOwnTree,
} from '@flotilla/base';
import type { ImageService, PullImageRequest } from '@flotilla/cri';
import {
  type RegistrySettings,
  allowRegistryRemedy,
  formatImageName,
  openImageLibrary,
  parseImageName,
  writeArchive,
} from '@flotilla/oci';
import { type CriClient, withRuntimeErrors } from './cri-client.ts';
import { type ImageImportOptions, importArchive } from './image-import.ts';

interface CheckedPullOptions extends ImageImportOptions {
  readonly client: CriClient;
  readonly registries: RegistrySettings;
}

/**
 * Wraps an image service so that `pullImage` honors the request's `check`, which restricts the addresses that the pull
 * may connect to.
 */
export function withCheckedPulls(images: ImageService, options: CheckedPullOptions): ImageService {
  const { client, registries, clock } = options;
  const parent = join(options.importDirectory, 'pulls');
  // Remove what an earlier process has left. If that fails, each download tries again, and reports the error.
  let cleared = removeOwnTree(parent);
  markHandled(cleared);
  /** Pulls of the same name run one after another, so that the replicas of a Deployment download the image only once. */
  const withLock = createKeyedLock();

  const download = async (name: string, { auth, check }: PullImageRequest, signal: AbortSignal): Promise<string> => {
    signal.throwIfAborted();
    // oxlint-disable-next-line mechanisms/no-promise-lock -- downloads share one cleanup, and then run concurrently
    await (cleared = cleared.catch(() => removeOwnTree(parent)));
    mkdirSync(parent, { recursive: true, mode: 0o700 });
    const directory = mkdtempSync(join(parent, 'pull-'));
    const library = openImageLibrary({ directory, registries, clock });
    try {
      const present = (await images.imageStatus({ image: { image: name } })).image?.id;
      if (present !== undefined && present === (await library.resolve(name, { auth, check, signal }))) return present;
      const id = await library.pull(name, { auth, check, signal });
      const names = library.store.list().map((record) => ({ name: record.name, digest: record.manifest }));
      await importArchive(writeArchive(library.store, names), { ...options, images, name, id });
      return id;
    } catch (error) {
      const isForbidden = error instanceof Error && errorCodeOf(error.cause) === 'ADDRESS_FORBIDDEN';
      if (errorCodeOf(error) !== 'REGISTRY_UNAVAILABLE' || isForbidden) throw error;
      const message = `${errorMessageOf(error)}; the kubelet pulls for this namespace without containerd's proxy and certificates, unless containerd's settings name the registry`;
      throw new OperatingError('REGISTRY_UNAVAILABLE', message, { cause: error });
    } finally {
      await library.close();
      await removeOwnTree(directory);
    }
  };

  return {
    ...images,
    async pullImage(request, { signal = new AbortController().signal } = {}) {
      const { check, shared } = request;
      const parsed = parseImageName(request.image.image);
      if (!check || shared || registries.allowsLoopback(parsed.host)) return images.pullImage(request, { signal });
      const { info } = await withRuntimeErrors(client.runtime.Status({ verbose: true }), 'IMAGE_PULL_FAILED');
      const configured = configuredFor(parsed.host, JSON.parse(info['config'] ?? '{}'));
      if (configured === 'every registry') await checkRegistry(parsed.host, check);
      if (configured !== undefined) return images.pullImage(request, { signal });

      const name = formatImageName(parsed);
      return { image_ref: await withLock(name, () => download(name, request, signal)) };
    },
  };
}

/**
 * containerd's default directory for registry settings. It is assumed for containerd 2, which does not report these
 * settings in its status.
 */
const defaultSettings = { configPath: '/etc/containerd/certs.d' };

/**
 * Returns whether containerd has settings for this specific registry, wildcard settings for every registry, or none. It
 * checks the configuration in containerd's CRI status and the per-host directories under `configPath`.
 */
function configuredFor(host: string, config: unknown): 'this registry' | 'every registry' | undefined {
  const settings: Readonly<Record<string, unknown>> =
    isRecord(config) && isRecord(config['registry']) ? config['registry'] : defaultSettings;
  const { configPath, mirrors, configs } = settings;
  const directories = typeof configPath === 'string' ? configPath.split(':').filter((path) => path !== '') : [];
  const has = (name: string): boolean =>
    [mirrors, configs].some((table) => isRecord(table) && Object.hasOwn(table, name)) ||
    directories.some((directory) => existsSync(join(directory, name)));
  // The settings may be stored under several names: a directory name may spell `host:5000` as `host_5000_`, and Docker
  // Hub's credentials are listed under its API host.
  const names = [host, host.replace(/:(\d+)$/u, '_$1_'), ...(host === 'docker.io' ? ['registry-1.docker.io'] : [])];
  if (names.some(has)) return 'this registry';
  return ['*', '_default'].some(has) ? 'every registry' : undefined;
}

/**
 * Applies the address check to a registry's host name.
 * @throws OperatingError `REGISTRY_UNAVAILABLE` if the check rejects the host
 */
async function checkRegistry(host: string, check: TargetCheck): Promise<void> {
  await checkName(host.replace(/:\d+$/u, '').replace(/^\[|\]$/gu, ''), check).catch((cause: unknown) => {
    const message = `the registry ${host} is not allowed: ${errorMessageOf(cause)}; ${allowRegistryRemedy}`;
    throw new OperatingError('REGISTRY_UNAVAILABLE', message, { cause });
  });
}
