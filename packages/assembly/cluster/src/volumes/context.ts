/** The context of all operations on volumes. They work through the API alone, so an administrator's kubeconfig is enough. */
import { type ApiClient, nameKey } from '@flotilla/api-client';
import { type Clock, OperatingError } from '@flotilla/base';

export interface VolumeContext {
  readonly api: ApiClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Shows progress or a warning: a sentence without a full stop. */
  readonly report: (text: string) => void;
}

/** For operations that have nothing to report. */
export type QuietContext = Omit<VolumeContext, 'report'>;

export interface ClaimName {
  readonly namespace: string;
  readonly name: string;
}

/** @param why completes a sentence that begins with the claim */
export function unusable(claim: ClaimName, why: string): OperatingError {
  return new OperatingError('VOLUME_UNUSABLE', `claim ${nameKey(claim)} ${why}`);
}
