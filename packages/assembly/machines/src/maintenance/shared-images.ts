/** Implements `flotilla image` on a server. It manages the shared images, which all machines of the cluster can run. */
import { configMaps } from '@flotilla/api';
import { type ApiClient, unlessAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import { waitUntil, adminKubeconfig } from '@flotilla/cluster';
import { readImageServers } from '@flotilla/kubelet/daemon';
import {
  type ArchiveSource,
  type SharedImage,
  openImageLibrary,
  parseSharedImages,
  serversWithout,
  sharedImageKey,
  sharedImagesMap,
} from '@flotilla/oci';
import { withClients } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { apiServers } from '../trust/tokens.ts';

function withApi<T>(context: MachineContext, use: (api: ApiClient) => Promise<T>): Promise<T> {
  return withClients(context, requireRecord(context.state), ({ api }) => use(api));
}

/**
 * Loads an image archive, shares its images with the cluster, and waits until every running server has a copy.
 * @param name the image name to use if the archive does not contain one
 * @returns the names of the images
 * @throws OperatingError `CLUSTER_UNREACHABLE`, `IMAGE_ARCHIVE_INVALID`, `IMAGE_NAME_INVALID`
 */
export function shareImages(
  context: MachineContext,
  archive: ArchiveSource,
  name?: string,
): Promise<readonly string[]> {
  const { state, clock } = context;
  return withApi(context, async (api) => {
    const library = openImageLibrary({ directory: state.sharedImages, clock });
    const names = await library.load(archive, name, context.signal);
    const images = library.store
      .list()
      .filter((record) => names.includes(record.name))
      .map(({ name, manifest: digest, index, id, size }): SharedImage => ({ name, digest, index, id, size }));
    await patchList(
      api,
      images.map((image) => [image.name, JSON.stringify(image)]),
    );
    await awaitCopies(context, images, (await apiServers(api)) ?? []);
    return names;
  });
}

async function awaitCopies(
  context: MachineContext,
  images: readonly SharedImage[],
  addresses: readonly string[],
): Promise<void> {
  const { state, report } = context;
  const servers = {
    ...(await readImageServers({ kubeconfig: adminKubeconfig(state), serversFile: state.apiServers })),
    addresses,
  };
  try {
    for (const image of images) {
      await waitUntil(context, async () => {
        const lacking = await serversWithout(image, servers, context);
        return lacking.length === 0 ? undefined : `${image.name} is not yet on ${lacking.join(', ')}`;
      });
    }
  } catch (error) {
    if (errorCodeOf(error) !== 'NOT_READY') throw error;
    report(`${errorMessageOf(error)}; the servers keep copying in the background`);
  }
}

/**
 * Returns the cluster's list of shared images.
 * @throws OperatingError `CLUSTER_UNREACHABLE` if no API server is ready
 */
export function listSharedImages(context: MachineContext): Promise<readonly SharedImage[]> {
  return withApi(context, async (api) =>
    parseSharedImages((await unlessNotFound(api.resource(configMaps).get(sharedImagesMap)))?.data),
  );
}

/**
 * Removes images from the list of shared images. Nodes keep their copies until their image garbage collection removes
 * them.
 * @param names canonical image references
 */
export function unshareImages(context: MachineContext, names: readonly string[]): Promise<void> {
  return withApi(context, (api) =>
    patchList(
      api,
      names.map((name) => [name, null]),
    ),
  );
}

async function patchList(
  api: ApiClient,
  changes: readonly (readonly [name: string, value: string | null])[],
): Promise<void> {
  const resource = api.resource(configMaps);
  await unlessAlreadyExists(resource.create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: sharedImagesMap }));
  const data = Object.fromEntries(changes.map(([name, value]) => [sharedImageKey(name), value]));
  await resource.patch(sharedImagesMap, { type: 'application/merge-patch+json', body: { data } });
}
