/** The problems with volumes that `flotilla status` shows. */
import {
  directoryOnNode,
  holdTimeoutMs,
  isReady,
  missingVolumesAnnotation,
  nodeVolumesPath,
  nodes,
  persistentVolumes,
  readHold,
} from '@flotilla/api';
import { isForbidden, nameKey } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { type ClaimInfo, listClaims } from './claim-list.ts';
import { judgeVolume, nodesWithData } from './claim-state.ts';
import type { QuietContext } from './context.ts';

type ClaimProblem = Pick<ClaimInfo, 'namespace' | 'name' | 'problem' | 'heldFor'>;

/** A sentence for each claim that its pods can't use. */
export async function volumeProblems(context: QuietContext): Promise<readonly string[]> {
  try {
    const claims = await listClaims(context).catch((error: unknown) => {
      if (isForbidden(error)) return reportedProblems(context);
      throw error;
    });
    return [...new Set(claims.flatMap(sentences))];
  } catch (error) {
    context.signal.throwIfAborted();
    return [`the volumes can't be checked: ${errorMessageOf(error)}`];
  }
}

function sentences(claim: ClaimProblem): readonly string[] {
  if (claim.heldFor === undefined) return claim.problem === undefined ? [] : [claim.problem];
  const end = `its pods start again when that ends, or ${holdTimeoutMs / 1000} s after its command has died`;
  return [`claim ${nameKey(claim)} is held for ${claim.heldFor}; ${end}`];
}

/** A worker may neither list claims nor ask other kubelets, so it goes by what they have reported. */
async function reportedProblems({ api, signal }: QuietContext): Promise<readonly ClaimProblem[]> {
  const [{ items: volumes }, { items: allNodes }] = await Promise.all([
    api.resource(persistentVolumes).list({ signal }),
    api.resource(nodes).list({ signal }),
  ]);
  return volumes
    .filter(({ status }) => status?.phase === 'Bound')
    .flatMap((volume) =>
      nodesWithData(volume, allNodes).map((nodeName) => {
        const node = allNodes.find(({ metadata }) => metadata.name === nodeName);
        const directory = directoryOnNode(volume, nodeName)?.name ?? '';
        const isMissing =
          node?.metadata.annotations?.[missingVolumesAnnotation]?.split(',').includes(directory) === true;
        const reported = { path: nodeVolumesPath, directories: isMissing ? [] : [directory] };
        const listing = isReady(node) ? reported : `node ${nodeName} is not Ready`;
        const { problem } = judgeVolume(volume, { nodeName, node, listing });
        const claim = { namespace: volume.spec.claimRef?.namespace ?? '', name: volume.spec.claimRef?.name ?? '' };
        return {
          ...claim,
          problem: problem && `claim ${nameKey(claim)} ${problem}`,
          heldFor: readHold(volume)?.purpose,
        };
      }),
    );
}
