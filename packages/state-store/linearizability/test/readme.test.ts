/** Runs the code example in the linearizability package's README. */
import { runReadmeExample } from '@flotilla/base/test/support/readme';
import t from 'tap';

t.test("the example in the linearizability package's README runs and its assertions pass", (t) =>
  runReadmeExample(t, import.meta.url),
);
