/**
 * Evaluates the `capacity` add-on against Google's cluster usage trace. Usage: `main.js TRACE [tuning]`. The results do
 * not depend on the machine that runs it. With the jobs sorted by ID, those at even positions are used for tuning and
 * the rest for the report; a `tuning` run never uses the report's jobs. Exits with 1 if a goal is missed.
 */
import { type ResourceName, perResource } from '@flotilla/capacity';
import { runCell } from './reclamation.ts';
import { type Recommender, ourRequest, ourTarget, score, upstream } from './right-sizing.ts';
import { percent, readTrace } from './trace.ts';

const [file, half = 'report'] = process.argv.slice(2);
if (!file) throw new Error('usage: make bench NAME=capacity TRACE=path/to/google2011_job_usage.csv.gz');
const all = readTrace(file);
const jobs = all.filter((_, i) => i % 2 === (half === 'tuning' ? 0 : 1));
const row = (...cells: readonly (string | number)[]): void => console.log(`| ${cells.join(' | ')} |`);

function scoreRow(resource: ResourceName, name: string, recommender: Recommender) {
  const result = score(jobs, recommender, resource);
  const { slack, overrunDays, jobDays, overrunShare, changesPerDay } = result;
  row(resource, name, percent(slack), `${overrunDays} of ${jobDays}`, percent(overrunShare), changesPerDay.toFixed(1));
  return result;
}

console.log(`Right-sizing, on the ${jobs.length} jobs of the ${half} half`);
row('resource', 'recommender', 'slack', 'job-days with an overrun', 'time in overrun', 'changes a day');
const peers = [
  scoreRow('memory', 'upstream', upstream({ hasBuckets: true })),
  scoreRow('memory', 'upstream without buckets', upstream({ hasBuckets: false })),
];
const ours = scoreRow('memory', 'our target', ourTarget);
scoreRow('memory', 'our request', ourRequest);
scoreRow('cpu', 'upstream', upstream({ hasBuckets: true }));
scoreRow('cpu', 'our request', ourRequest);
// Compare the recommenders by their recommended targets rather than by the resulting pod requests. The simulation does
// not model how pod requests lag behind the target in the upstream Vertical Pod Autoscaler.
const isRightSized = peers.every((peer) => ours.slack < peer.slack && ours.overrunDays <= peer.overrunDays);

const cellJobs = half === 'tuning' ? jobs : all;
console.log(`\nReclamation, on ${cellJobs.length} jobs`);
row('node size', 'nodes', 'more CPU work', 'more memory work', 'batch tasks finished', 'evicted');
const gains = [2, 4, 8].flatMap((nodeSize) => {
  const before = runCell(cellJobs, { nodeSize, reclaims: false });
  const { nodes, work, finished, evicted } = runCell(cellJobs, { nodeSize, reclaims: true });
  const { cpu, memory } = perResource((name) => work[name] / before.work[name] - 1);
  row(nodeSize, nodes, percent(cpu), percent(memory), `${before.finished} → ${finished}`, evicted);
  return [cpu, memory];
});

const goals = {
  'less memory slack than upstream, and no more job-days with an overrun': isRightSized,
  'at least 20 % more work on the same nodes': Math.min(...gains) >= 0.2,
};
for (const [goal, isMet] of Object.entries(goals)) console.log(`${isMet ? 'met' : 'MISSED'}: ${goal}`);
process.exitCode = Object.values(goals).every(Boolean) ? 0 : 1;
