/** Runs the example in this package's README. */
import { runReadmeExample } from '@flotilla/base/test/support/readme';
import t from 'tap';

t.test("the example in the store package's README runs and its assertions hold", (t) =>
  runReadmeExample(t, import.meta.url),
);
