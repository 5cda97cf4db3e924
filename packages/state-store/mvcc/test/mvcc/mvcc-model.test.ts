/** Compares the store with a slow but obviously correct model, using random operations. */
import { isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import t from 'tap';
import { createStore } from '@flotilla/mvcc';
import { Model } from '../support/model.ts';
import { type OperationAt, operation } from '../support/operations.ts';
import { asClientSees, checkOperation, execute } from '../support/server.ts';

/**
 * Runs the operations on both the store and the model. Returns the first response that differs, or undefined if all are
 * equal.
 */
function firstDifference(operations: readonly OperationAt[]): unknown {
  const store = createStore();
  const model = new Model();
  for (const operationAt of operations) {
    const asked = operationAt(model.revision);
    if (checkOperation(asked)) continue;
    const expected = asClientSees(asked, model.execute(asked));
    const actual = asClientSees(asked, execute(store, asked));
    if (!isDeepStrictEqual(actual, expected)) return { asked: JSON.stringify(asked), actual, expected };
  }
  return undefined;
}

t.test('the store gives the same responses as the reference model for short random sequences of requests', (t) => {
  const check = fc.property(fc.array(operation, { maxLength: 60, size: 'max' }), (operations) => {
    const difference = firstDifference(operations);
    if (difference !== undefined) throw new Error(JSON.stringify(difference, undefined, 1));
  });
  t.doesNotThrow(() => fc.assert(check, { numRuns: 150 }));
  t.end();
});

t.test('the store gives the same responses as the reference model over 1,500 random requests', (t) => {
  t.same(firstDifference(fc.sample(operation, { seed: 7, numRuns: 1500 })), undefined);
  t.end();
});
