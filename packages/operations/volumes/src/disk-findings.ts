/** Derives the findings of `flotilla status` about claims that take too much space, and about detached directories. */
import {
  type Finding,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type StatefulSet,
  claimNamesOf,
  directoryOnNode,
  isTerminating,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  quantityUnits,
  statefulSets,
  suspendedClaimRemedy,
  timestamp,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { keyOf, nameKey } from '@flotilla/api-client';
import { sizeText, shellWord } from '@flotilla/base';
import { readOrigin } from './backup-record.ts';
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
    if (typeof listing === 'string') return [];
    const { bytes, suspended } = await askKubelet(context, { node, operation: 'usage' });
    const ofClaims = claims.flatMap((claim) => {
      const volume = volumes.get(claim.metadata.uid);
      const { name = '' } = (volume && directoryOnNode(volume, node)) ?? {};
      if (!listing.directories.includes(name)) return [];
      return judgeUsage(claim, { usedBytes: bytes[name], isSuspended: suspended.includes(name) }) ?? [];
    });
    if (suspended.every((name) => listing.directories.includes(name))) return ofClaims;
    const trash = await listTrash({ ...context, report: () => undefined }, survey, node);
    return [...ofClaims, ...trash.filter(({ directory }) => suspended.includes(directory)).map(fullTrashFinding)];
  };
  return [
    ...(await Promise.all((await nodesWithDisks(survey)).map(onNode))).flat(),
    ...unreferenced.flatMap(unreferencedFindings),
    ...(await trashFindings(context, survey, { claims, volumes })),
  ];
}

interface Claims {
  readonly claims: readonly PersistentVolumeClaim[];
  /** Keyed by the UID of the claim. */
  readonly volumes: ReadonlyMap<string | undefined, PersistentVolume>;
}

/** Returns the StatefulSet that replaces a deleted claim with an empty one, unless its policy deletes claims itself. */
function findCreator({ metadata }: PersistentVolumeClaim, sets: readonly StatefulSet[]): StatefulSet | undefined {
  const stem = metadata.name.replace(/\d+$/, '');
  return sets.find(
    ({ metadata: { namespace, name }, spec }) =>
      namespace === metadata.namespace &&
      spec.persistentVolumeClaimRetentionPolicy?.whenScaled !== 'Delete' &&
      spec.volumeClaimTemplates?.some((template) => stem === `${template.metadata?.name}-${name}-`),
  );
}

/** Finds the claims whose files are in the trash, while pods wait for them or run on an empty replacement. */
async function trashFindings(
  context: QuietContext,
  survey: Survey,
  { claims, volumes }: Claims,
): Promise<readonly Finding[]> {
  const { api, signal } = context;
  const { items } = await api.resource(pods).list({ fieldSelector: 'status.phase=Pending', signal });
  const missing = new Set(
    items
      .filter((pod) => !isTerminating(pod))
      .flatMap((pod) => claimNamesOf(pod).map((name) => nameKey({ ...pod.metadata, name }))),
  );
  for (const claim of claims) if (claim.status?.phase !== 'Lost') missing.delete(keyOf(claim));
  const { items: sets } = await api.resource(statefulSets).list({ signal });
  const creators = new Map(
    claims.flatMap((claim) => {
      const [set, volume] = [findCreator(claim, sets), volumes.get(claim.metadata.uid)];
      const isRestored = volume !== undefined && readOrigin(volume) !== undefined;
      return set && !isRestored ? [[keyOf(claim), set] as const] : [];
    }),
  );
  if (missing.size + creators.size === 0) return [];
  const quiet = { ...context, report: () => undefined };
  const trash = await Promise.all((await nodesWithDisks(survey)).map((node) => listTrash(quiet, survey, node)));
  return trash.flat().flatMap(({ id, state, claim, trashedAtMs = 0, expiresAtMs = 0 }): Finding | [] => {
    if (!claim || state !== 'deleted') return [];
    const about = { code: 'claim-missing', subject: `claim/${nameKey(claim)}` } as const;
    if (!missing.has(nameKey(claim))) {
      const set = creators.get(nameKey(claim))?.metadata;
      // A StatefulSet that was created after the deletion is meant to start afresh.
      if (!set || Date.parse(set.creationTimestamp ?? '') > trashedAtMs) return [];
      return {
        ...about,
        cause: `StatefulSet ${set.name} has replaced the deleted claim ${nameKey(claim)} with an empty one, and the former files are in the trash until ${timestamp(expiresAtMs)}`,
        remedy: `bring them back with \`flotilla volume undelete ${shellWord(id)} --replace\`, or give them up with \`flotilla volume purge ${shellWord(id)}\``,
      };
    }
    const cause = `pods wait for claim ${nameKey(claim)}, whose files were deleted and are in the trash until ${timestamp(expiresAtMs)}`;
    const remedy = `bring the claim back with \`flotilla volume undelete ${shellWord(id)}\``;
    return { ...about, cause, remedy };
  });
}

function fullTrashFinding({ id, claim, directory }: DetachedDirectory): Finding {
  const key = nameKey(claim ?? { name: directory });
  const cause = `the deleted claim ${key} still fills its disk, and stays in the trash until the store or a pod needs the space`;
  const remedy = `free the disk with \`flotilla volume purge ${shellWord(id)}\`, or bring the claim back with \`flotilla volume undelete ${shellWord(id)}\``;
  return { code: 'claim-suspended', subject: `claim/${key}`, cause, remedy };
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
