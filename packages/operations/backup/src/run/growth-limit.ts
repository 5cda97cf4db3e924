/**
 * Ends the copy of a claim whose pod keeps creating files ahead of `tar`, which would hold the backup lock for ever.
 * The limit is generous, because tiny files and compressing file systems also make an archive exceed the disk usage.
 */
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type ClaimInfo, type VolumeContext, listClaims } from '@flotilla/volumes';

const allowanceBytes = 4 * 2 ** 30;
const growthFactor = 20;
/** A pod can keep `du` busy in the same way as `tar`. */
const measureTimeoutMs = 3_600_000;

/** Returns the claim's disk usage in bytes. */
export async function measureClaim(context: VolumeContext, { namespace, uid, node }: ClaimInfo): Promise<number> {
  const signal = AbortSignal.any([context.signal, timeoutSignal(measureTimeoutMs)]);
  const claims = await listClaims({ ...context, signal }, { namespace, measures: true });
  const claim = claims.find((one) => one.uid === uid && one.node === node);
  if (claim?.usedBytes !== undefined) return claim.usedBytes;
  throw new OperatingError('VOLUME_UNUSABLE', claim?.problem ?? 'it was moved or deleted');
}

/**
 * @param measure is called once the allowance is used up. The copy goes on meanwhile, because pods may be stopped.
 * @throws OperatingError `VOLUME_UNUSABLE` if the archive exceeds the limit, or `measure` fails
 */
export async function* limitGrowth(
  archive: AsyncIterable<Uint8Array>,
  measure: () => Promise<number>,
): AsyncGenerator<Uint8Array> {
  const size: { measuring?: Promise<unknown>; usedBytes?: number; problem?: string } = {};
  let bytes = 0;
  for await (const chunk of archive) {
    bytes += chunk.length;
    if (bytes > allowanceBytes)
      size.measuring ??= measure().then(
        (usedBytes) => (size.usedBytes = usedBytes),
        (error: unknown) => (size.problem = `its size could not be measured: ${errorMessageOf(error)}`),
      );
    if (bytes > allowanceBytes + growthFactor * (size.usedBytes ?? Infinity))
      size.problem = `its archive grew to over ${growthFactor} times its size on disk; check whether a pod keeps adding files`;
    if (size.problem !== undefined) throw new OperatingError('VOLUME_UNUSABLE', size.problem);
    yield chunk;
  }
}
