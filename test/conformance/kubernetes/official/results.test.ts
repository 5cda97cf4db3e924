/** Tests how the results of Kubernetes' tests are counted. */
import t from 'tap';
import { formatResults, readResults } from './results.ts';

const spec = (LeafNodeText: string, State: string, Message?: string, LeafNodeType = 'It') => ({
  ContainerHierarchyTexts: ['Pods'],
  LeafNodeType,
  LeafNodeText,
  State,
  ...(Message !== undefined && { Failure: { Message } }),
});

t.test('a test that skips itself is reported, and a timeout or a failed setup counts as a failure', async (t) => {
  const results = readResults({
    SpecReports: [
      spec('', 'passed', undefined, 'SynchronizedBeforeSuite'),
      spec('start', 'passed'),
      spec('are not selected', 'skipped'),
      spec('need two nodes', 'skipped', 'one node'),
      spec('hang', 'timedout', 'too\nslow'),
      spec('', 'failed', 'no cleanup', 'SynchronizedAfterSuite'),
    ],
    SpecialSuiteFailureReasons: ['Suite Timeout Elapsed'],
  });
  t.strictSame(formatResults(results).split('\n'), [
    'skipped: Pods need two nodes',
    '    one node',
    'failed: Pods hang',
    '    too slow',
    'failed: Pods',
    '    no cleanup',
    'failed: the whole suite',
    '    Suite Timeout Elapsed',
    '1 passed, 3 failed, 1 skipped',
    '',
  ]);
});
