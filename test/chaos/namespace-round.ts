/**
 * The child process that runs one chaos round in network namespaces. It has its own network namespace, and exits when
 * its parent does.
 */
import { endWithScopes, withScope } from '../support/scope.ts';
import { NamespaceNetwork } from './network/namespace-network.ts';
import type { NamespaceNews } from './namespaces.ts';
import { type RoundOptions, runRound } from './round.ts';

const tell = (news: NamespaceNews): Promise<void> => new Promise((resolve) => process.send?.(news, () => resolve()));

endWithScopes((line) => void process.stderr.write(`${line}\n`));
process.once('disconnect', () => process.exit(1));
const network = new NamespaceNetwork();
await tell({ kind: 'begun', hasNetem: network.hasNetem });
const options = JSON.parse(process.argv[2] ?? '{}') as RoundOptions;
await tell({ kind: 'done', report: await withScope((scope) => runRound(scope, options, network)) });
// Exit explicitly, because the clients of a round that never settled would keep the process alive.
process.exit();
