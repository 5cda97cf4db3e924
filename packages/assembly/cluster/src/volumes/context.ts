/** The context of all operations on volumes. They work through the API alone, so an administrator's kubeconfig is enough. */
import { type ApiClient, nameKey } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { WaitContext } from '../wait-until.ts';

export interface VolumeContext extends WaitContext {
  readonly api: ApiClient;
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
export function unusableClaimError(claim: ClaimName, why: string): OperatingError {
  return new OperatingError('VOLUME_UNUSABLE', `claim ${nameKey(claim)} ${why}`);
}
