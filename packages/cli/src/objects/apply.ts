/** Implements `flotilla apply`, which creates or updates the objects of a manifest. */
import { OperatingError } from '@flotilla/base';
import { applyLikeKubectl, findKind } from '@flotilla/cluster/kube';
import type { ApiClient } from '@flotilla/api-client';
import { discoverResources, explainApiError } from '@flotilla/api-client/rest';
import type { Manifest } from '@flotilla/cluster/manifests';
import { qualifiedKind } from './targets.ts';

export interface ApplyOptions {
  readonly namespace: string;
  /** Receives a result line for each object. */
  readonly tell: (line: string) => void;
  /** If true, existing objects are left unchanged. */
  readonly onlyCreates?: boolean;
}

/**
 * Makes each object match its manifest. As in kubectl, a rejected object does not keep later ones back.
 * @throws OperatingError with a line for each rejected object, and the code of the first one's error
 */
export async function applyManifests(
  client: ApiClient,
  manifests: readonly Manifest[],
  options: ApplyOptions,
): Promise<void> {
  const { allVersions: resources } = await discoverResources(client);
  const rejections: { readonly code: string; readonly text: string }[] = [];
  for (const batch of splitIntoBatches(manifests)) {
    const results = await Promise.allSettled(
      batch.map((one) => applyLikeKubectl(client, one, { ...options, resources })),
    );
    for (const [index, result] of results.entries()) {
      const { apiVersion, kind, name } = batch[index] as Manifest;
      if (result.status === 'rejected') {
        const error = explainApiError(result.reason);
        if (!(error instanceof OperatingError) || error.code === 'API_UNREACHABLE') throw result.reason;
        rejections.push({ code: error.code, text: `${kind} ${name}: ${error.message}` });
      } else if (result.value !== 'skipped') {
        options.tell(`${qualifiedKind(findKind(resources, apiVersion, kind))}/${name} ${result.value}`);
      }
    }
  }
  if (rejections[0]) throw new OperatingError(rejections[0].code, rejections.map(({ text }) => text).join('\n'));
}

/** Each concurrent request opens a connection, which pays off only in a file of more objects than this. */
const sequentialMax = 32;
const batchMax = 8;

/** Groups neighbors that can be applied at the same time: different objects of one kind. */
function splitIntoBatches(manifests: readonly Manifest[]): readonly (readonly Manifest[])[] {
  const size = manifests.length > sequentialMax ? batchMax : 1;
  const batches: Manifest[][] = [];
  for (const manifest of manifests) {
    const last = batches.at(-1);
    const isIndependent = ({ kind, name }: Manifest): boolean => kind === manifest.kind && name !== manifest.name;
    if (last && last.length < size && last.every(isIndependent)) last.push(manifest);
    else batches.push([manifest]);
  }
  return batches;
}
