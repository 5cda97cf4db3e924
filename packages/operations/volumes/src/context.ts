/**
 * Defines the context that is passed to all volume operations. They use only the Kubernetes API, so an administrator's
 * kubeconfig is all they need.
 */
import { type ApiClient, nameKey } from '@flotilla/api-client';
import { type WaitContext, OperatingError } from '@flotilla/base';

export interface VolumeContext extends WaitContext {
  readonly api: ApiClient;
  /** Shows a progress message or a warning, which is a sentence without a final period. */
  readonly report: (text: string) => void;
}

/** The context of operations that show no progress messages. */
export type QuietContext = Omit<VolumeContext, 'report'>;

export interface ClaimName {
  readonly namespace: string;
  readonly name: string;
}

/**
 * Creates a `VOLUME_UNUSABLE` error about a claim.
 * @param why completes a sentence that begins with "claim NAMESPACE/NAME"
 */
export function unusableClaimError(claim: ClaimName, why: string): OperatingError {
  return new OperatingError('VOLUME_UNUSABLE', `claim ${nameKey(claim)} ${why}`);
}
