/** Tests `isReady` and `findCondition`, which read the status conditions of an object. */
import t from 'tap';
import { findCondition, isReady } from '@flotilla/api';

const withConditions = (...conditions: { type: string; status: string }[]) => ({ status: { conditions } });
const scheduled = { type: 'PodScheduled', status: 'True' };

t.test("isReady returns true only if the object's Ready condition is True", async (t) => {
  const cases = [
    ['Ready is True', withConditions(scheduled, { type: 'Ready', status: 'True' }), true],
    ['Ready is False', withConditions(scheduled, { type: 'Ready', status: 'False' }), false],
    ['Ready is Unknown', withConditions({ type: 'Ready', status: 'Unknown' }), false],
    ['only another condition is True', withConditions(scheduled), false],
    ['the status has no conditions', { status: {} }, false],
    ['the object has no status', {}, false],
    ['the object is missing', undefined, false],
  ] as const;
  for (const [title, object, expected] of cases) t.equal(isReady(object), expected, title);
});

t.test('findCondition finds a condition by its type, regardless of its status', async (t) => {
  const notReady = { type: 'Ready', status: 'False' };
  t.equal(findCondition(withConditions(scheduled, notReady), 'Ready'), notReady);
  t.equal(findCondition(withConditions(scheduled), 'Ready'), undefined);
});
