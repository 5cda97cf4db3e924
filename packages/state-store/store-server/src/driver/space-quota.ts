/**
 * Enforces a member's space quota. Once the stored data has reached the quota, an entry that needs more space is
 * rejected before it is proposed. The NOSPACE alarm then makes all members reject such entries until an operator
 * disarms it.
 */
import { type EntryType, costAtMost, entryQuotaCost } from '@flotilla/mvcc';
import { etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import type { StoreSettings } from '../config/options.ts';
import type { StateMachine } from './state-machine.ts';

export class SpaceQuota {
  readonly #settings: StoreSettings;
  readonly #machine: StateMachine;

  constructor({ settings, machine }: { readonly settings: StoreSettings; readonly machine: StateMachine }) {
    this.#settings = settings;
    this.#machine = machine;
  }

  hasSpaceFor(type: EntryType, body: Uint8Array): boolean {
    const { quotaBytes, maxTxnOps } = this.#settings;
    const spaceBytes = quotaBytes - this.#machine.state.sizeInUseBytes;
    if (costAtMost(body, maxTxnOps) < spaceBytes) return true;
    const bytes = entryQuotaCost(type, body);
    return bytes === 0 || bytes < spaceBytes;
  }

  /** The encoded AlarmRequest that raises the NOSPACE alarm for this member. */
  get alarm(): Uint8Array {
    return etcdserverpb.AlarmRequest.encode({
      action: etcdserverpb.AlarmRequest.AlarmAction.ACTIVATE,
      memberID: fromUnsignedId(this.#settings.membership.self.id),
      alarm: etcdserverpb.AlarmType.NOSPACE,
    }).finish();
  }
}
