/** A plugin that writes down its calls. A pod's annotation `permit` says what the plugin answers: `allow`, `deny` or `wait`. */
import type { PermitResult, Placement, Plugin } from '@flotilla/scheduler';

type Answer = Exclude<PermitResult, { readonly outcome: 'wait' }>;

/** The plugin's arguments: the test owns them, and reads them. */
export interface Recording {
  /** The extension point of each call, in order. */
  readonly calls: string[];
  /** Ends the wait of the latest pod. */
  answer(answer: Answer): void;
}

export const permitTimeoutMs = 3000;

export function createPlugin(_context: unknown, recording: Recording): Plugin {
  const record = (point: string): undefined => void recording.calls.push(point);
  return {
    name: 'Recording',
    reserve: () => record('reserve'),
    unreserve: () => record('unreserve'),
    permit({ pod }: Placement) {
      record('permit');
      const wish = pod.metadata.annotations?.['permit'];
      if (wish === 'deny') return { outcome: 'deny', reason: 'not today' };
      if (wish !== 'wait') return { outcome: 'allow' };
      const answer = new Promise<Answer>((resolve) => (recording.answer = resolve));
      return { outcome: 'wait', timeoutMs: permitTimeoutMs, answer };
    },
    preBind: () => Promise.resolve(record('preBind')),
    postBind: ({ node }) => record(`postBind ${node}`),
  };
}
