/**
 * Measures the resident memory of API servers that store many objects. Each measurement uses freshly started servers
 * and is taken right after the last write.
 */
import { withScope } from '#support/scope.js';
import { readProcessMemory } from '../proc.ts';
import { checked, fill } from './load.ts';
import { type ApiSide, startSides } from './sides.ts';
import { printResult } from './printed-results.ts';

async function memoryWith(side: ApiSide, count: number, bodyOf: (index: number) => string): Promise<number> {
  // A list request ensures that the API server has an up-to-date watch cache for the collection, so that the cache is
  // included in the measurement.
  const list = async (): Promise<void> => {
    const connection = await side.connect();
    await checked(connection.send('GET', `${side.path}?labelSelector=none`));
    connection.close();
  };
  await list();
  await fill(side, count, bodyOf);
  await list();
  return Math.round(readProcessMemory(side.pid).rssMiB);
}

export function measureObjectMemory(text: string): Promise<void> {
  return withScope(async (scope) => {
    const { ours: custom, real } = (await startSides(scope)).custom;
    const ours = await memoryWith(custom, 100_000, (i) => custom.body(`held-${i}`, text));
    const theirs = await memoryWith(real, 100_000, (i) => real.body(`held-${i}`, text));
    const ratio = (ours / theirs).toFixed(2);
    printResult(`| memory with 100,000 custom resources | ${ours} MiB | ${theirs} MiB | ${ratio} | |\n`);
  });
}

const podOf = (index: number): string =>
  JSON.stringify({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: `web-${index}`, labels: { app: `web-${index % 5_000}` } },
    spec: {
      nodeName: `node-${index % 5_000}`,
      containers: [
        {
          name: 'web',
          image: 'web:1',
          ports: [{ containerPort: 80 }],
          resources: { requests: { cpu: '100m', memory: '64Mi' } },
        },
      ],
    },
  });

export function measurePodMemory(): Promise<void> {
  return withScope(async (scope) => {
    const { plain } = await startSides(scope);
    const ours = await memoryWith({ ...plain.ours, path: '/api/v1/namespaces/default/pods' }, 150_000, podOf);
    printResult(`| memory with 150,000 pods | ${ours} MiB | | | |\n`);
  });
}
