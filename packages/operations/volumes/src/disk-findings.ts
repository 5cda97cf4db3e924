/** Derives the findings of `flotilla status` about claims that take too much space, and about detached directories. */
import {
  type Finding,
  type PersistentVolumeClaim,
  claimNamesOf,
  directoryOnNode,
  isTerminating,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  quantityUnits,
  suspendedClaimRemedy,
  timestamp,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { keyOf, nameKey } from '@flotilla/api-client';
import { sizeText, shellWord } from '@flotilla/base';
import { type Survey, nodesWithDisks, surveyNodes } from './claim-state.ts';
import type { QuietContext } from './context.ts';
import { type DetachedDirectory, listTrash, listUnreferenced } from './detached-directories.ts';
import { askKubelet } from './kubelet-calls.ts';

/** Other checks report a kubelet that hangs, and it must not hold up the findings about the other nodes. */
const silenceMs = 4_000;

export async function diskFindings(context: QuietContext): Promise<readonly Finding[]> {
  const { api, signal } = context;
  const { items: claims } = await api.resource(persistentVolumeClaims).list({ signal });
  const { items } = await api.resource(persistentVolumes).list({ signal });
  const volumes = new Map(items.map((volume) => [volume.spec.claimRef?.uid, volume]));
  const survey = await surveyNodes(context, silenceMs);
  const unreferenced = await listUnreferenced(context, survey);
  const onNode = async (node: string): Promise<readonly Finding[]> => {
    const listing = await survey.listing(node);
    if (typeof listing === 'string' || listing.directories.length === 0) return [];
    const { bytes, suspended } = await askKubelet(context, { node, operation: 'usage' });
    return claims.flatMap((claim) => {
      const volume = volumes.get(claim.metadata.uid);
      const { name = '' } = (volume && directoryOnNode(volume, node)) ?? {};
      return judgeUsage(claim, { usedBytes: bytes[name], isSuspended: suspended.includes(name) }) ?? [];
    });
  };
  return [
    ...(await Promise.all((await nodesWithDisks(survey)).map(onNode))).flat(),
    ...unreferenced.flatMap(unreferencedFindings),
    ...(await trashFindings(context, survey, claims)),
  ];
}

/** Finds the claims for which pods wait, and whose files are in the trash. */
async function trashFindings(
  context: QuietContext,
  survey: Survey,
  claims: readonly PersistentVolumeClaim[],
): Promise<readonly Finding[]> {
  const { api, signal } = context;
  const { items } = await api.resource(pods).list({ fieldSelector: 'status.phase=Pending', signal });
  const missing = new Set(
    items
      .filter((pod) => !isTerminating(pod))
      .flatMap((pod) => claimNamesOf(pod).map((name) => nameKey({ ...pod.metadata, name }))),
  );
  for (const claim of claims) if (claim.status?.phase !== 'Lost') missing.delete(keyOf(claim));
  if (missing.size === 0) return [];
  const quiet = { ...context, report: () => undefined };
  const trash = await Promise.all((await nodesWithDisks(survey)).map((node) => listTrash(quiet, survey, node)));
  return trash.flat().flatMap(({ id, state, claim, expiresAtMs = 0 }): Finding | [] => {
    if (!claim || state !== 'deleted' || !missing.has(nameKey(claim))) return [];
    const cause = `pods wait for claim ${nameKey(claim)}, whose files were deleted and are in the trash until ${timestamp(expiresAtMs)}`;
    const remedy = `bring the claim back with \`flotilla volume undelete ${shellWord(id)}\``;
    return { code: 'claim-missing', subject: `claim/${nameKey(claim)}`, cause, remedy };
  });
}

function judgeUsage(
  claim: PersistentVolumeClaim,
  { usedBytes, isSuspended }: { readonly usedBytes: number | undefined; readonly isSuspended: boolean },
): Finding | undefined {
  const key = keyOf(claim);
  const subject = `claim/${key}`;
  if (isSuspended) {
    const cause = `claim ${key} has filled its disk${usedBytes === undefined ? '' : ` with ${sizeText(usedBytes)}`}, so its pods are stopped`;
    return { code: 'claim-suspended', subject, cause, remedy: suspendedClaimRemedy(claim.metadata) };
  }
  const request = userRequest(claim);
  if (request === undefined || usedBytes === undefined || usedBytes <= quantityUnits(request)) return undefined;
  const cause = `claim ${key} uses ${sizeText(usedBytes)}, but requests only ${request}`;
  return { code: 'claim-overgrown', subject, cause, remedy: 'delete files in it, or raise its request' };
}

/** Returns the claim's request, unless that is the arbitrary 1Gi that every volume of Compose and Swarm gets. */
function userRequest({ metadata, spec }: PersistentVolumeClaim): string | undefined {
  const request = spec.resources?.requests?.['storage'];
  const keys = Object.keys({ ...metadata.labels, ...metadata.annotations });
  const isGenerated = keys.some(
    (key) => key.split('/')[0] === 'compose.flotilla.dev' || key === volumePerNodeAnnotation,
  );
  return isGenerated && request === '1Gi' ? undefined : request;
}

function unreferencedFindings({ id, claim, node, isShared, path }: DetachedDirectory): readonly Finding[] {
  if (!claim) return [];
  const cause = `no volume refers to ${path}${isShared ? '' : ` on node ${node}`}, which has files of claim ${nameKey(claim)}`;
  const remedy = `bring them back with \`flotilla volume undelete ${shellWord(id)}\`, or delete them with \`flotilla volume purge ${shellWord(id)}\``;
  return [{ code: 'volume-unreferenced', subject: isShared ? 'cluster' : `node/${node}`, cause, remedy }];
}
