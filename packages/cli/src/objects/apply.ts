/** Implements `flotilla apply`, which creates or updates the objects of a manifest. */
import { OperatingError } from '@flotilla/base';
import { applyLikeKubectl, discoverResources, findKind } from '@flotilla/cluster/kube';
import type { KubeConnection } from '@flotilla/api-client/raw-connection';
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
  connection: KubeConnection,
  manifests: readonly Manifest[],
  options: ApplyOptions,
): Promise<void> {
  const resources = await discoverResources(connection);
  const rejections: { readonly code: string; readonly text: string }[] = [];
  for (const manifest of manifests) {
    const { apiVersion, kind, name } = manifest;
    try {
      const outcome = await applyLikeKubectl(connection, manifest, { ...options, resources });
      if (outcome !== 'skipped')
        options.tell(`${qualifiedKind(findKind(resources, apiVersion, kind))}/${name} ${outcome}`);
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code === 'API_UNREACHABLE') throw error;
      rejections.push({ code: error.code, text: `${kind} ${name}: ${error.message}` });
    }
  }
  if (rejections[0]) throw new OperatingError(rejections[0].code, rejections.map(({ text }) => text).join('\n'));
}
