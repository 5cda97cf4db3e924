/** These tests check how many replicas a cluster retains while its replicas move to another cluster. */
import t from 'tap';
import type { Share } from '../../../dist/apps/kinds/objects.js';
import { type Holding, growFirst } from '../../../dist/apps/plan/grow-first.js';
import { deployment, release } from '../../support/sites.ts';

type Fields = Partial<Holding> & Pick<Share, 'retained' | 'awaited'> & { readonly ready?: number };

/**
 * Returns a cluster whose share changes from `from` to `to` replicas. All of its existing replicas are ready, unless
 * `ready` gives another number.
 */
function going(from: number, to: number, { ready, retained = 0, awaited = 0, ...fields }: Fields = {}): Holding {
  const manifestStatuses = [{ ...deployment, observedStatus: { availableReplicas: ready ?? from + retained } }];
  return {
    before: { replicas: from, failover: 0, retained, awaited },
    wanted: { replicas: to, failover: 0 },
    release: release({ spec: { replicas: from + retained }, state: 'waiting', manifestStatuses }),
    isLost: false,
    ...fields,
  };
}

/** Formats each share as `REPLICAS[+RETAINED][-AWAITED]`. */
const outline = (shares: readonly Share[]): string =>
  shares
    .map((one) => `${one.replicas}${one.retained ? `+${one.retained}` : ''}${one.awaited ? `-${one.awaited}` : ''}`)
    .join(' ');

t.test(
  'when replicas move between clusters, growFirst keeps as many replicas in the source cluster as are not yet ready in the target cluster',
  async (t) => {
    const source = going(1, 1, { retained: 3 });
    const target = (fields: Fields) => going(3, 3, { awaited: 3, ...fields });
    const reporting = (fields: Parameters<typeof release>[0]) =>
      target({ release: release({ state: 'ready', ...fields }) });
    const cases: Record<string, [Holding[], string]> = {
      'a move begins': [[going(4, 1), going(0, 3)], '1+3 3-3'],
      'two replicas are ready': [[source, target({ ready: 2 })], '1+1 3-1'],
      'all are ready': [[source, target({ ready: 3 })], '1 3'],
      'an autoscaled workload is ready with fewer': [[source, reporting({ spec: { replicas: 3 } })], '1 3'],
      'an old report does not count': [
        [source, reporting({ spec: { replicas: 3 }, observedGeneration: 1 })],
        '1+3 3-3',
      ],
      'a withdrawn release does not count': [
        [source, reporting({ spec: { replicas: 3, withdrawn: true } })],
        '1+3 3-3',
      ],
      'a move is reverted': [[going(1, 4, { retained: 3 }), going(3, 0, { awaited: 3, ready: 0 })], '4 0'],
      'a move is redirected, and the ready replicas are retained': [
        [going(3, 0, { awaited: 3, ready: 0 }), source, going(0, 3)],
        '0 1+3 3-3',
      ],
      'replicas that are unready for a moment are retained too': [[going(4, 1, { ready: 0 }), going(0, 3)], '1+3 3-3'],
      'a move that also scales down': [[going(9, 1), going(0, 2)], '1+2 2-2'],
      'a scale-down does not wait for an unhealthy cluster': [[going(3, 2), going(3, 2, { ready: 0 })], '2 2'],
      'a scale-up moves nothing': [[going(1, 2), going(1, 2)], '2 2'],
      'a lost cluster retains nothing': [[going(4, 1, { isLost: true }), going(0, 3)], '1 3'],
      'a lost cluster is not awaited': [[going(4, 1), going(0, 3, { isLost: true })], '1 3'],
    };
    for (const [title, [holdings, expected]] of Object.entries(cases))
      t.equal(outline(growFirst(holdings, 0)), expected, title);
    t.equal(outline(growFirst([going(4, 0), going(0, 0)], 4)), '0+4 0', 'replicas that have no cluster yet stay');
  },
);
