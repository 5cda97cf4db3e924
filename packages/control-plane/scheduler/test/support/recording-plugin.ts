/**
 * A scheduler plugin for tests that records its calls. The pod's `permit` annotation sets the result of the permit
 * extension point: `allow`, `deny` or `wait`.
 */
import type { PermitResult, Placement, Plugin } from '@flotilla/scheduler';

type Answer = Exclude<PermitResult, { readonly outcome: 'wait' }>;

/** The plugin's arguments. The test keeps a reference to this object to inspect and control the plugin. */
export interface Recording {
  /** The extension point of each call, in order. */
  readonly calls: string[];
  /** Resolves the permit decision for the pod that most recently started waiting. */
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
