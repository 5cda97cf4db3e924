/**
 * Tests Kubernetes client libraries for Python, Java and Go against a cluster. Each library has a test program in its
 * own language, which performs the checks.
 */
import { join } from 'node:path';
import t from 'tap';
import { longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';
import { type Tool, programPath, skipWithout, toolSources } from '../../support/programs.ts';

interface Client {
  readonly library: Tool;
  readonly skip: string | false;
  /** The name of the client in the test's title. Default: the library's name. */
  readonly sentence?: string;
  /** The command that runs the client program, given the path of the built library. */
  readonly command: (library: string) => readonly [string, ...string[]];
  readonly env?: (library: string) => NodeJS.ProcessEnv;
}

const clients: readonly Client[] = [
  {
    library: 'python-kubernetes',
    skip: skipWithout('python-kubernetes'),
    command: () => ['python3', join(toolSources, 'python/client.py')],
    env: (library) => ({ PYTHONPATH: library }),
  },
  {
    library: 'java-fabric8',
    skip: skipWithout('java-fabric8'),
    command: (library) => [
      'java',
      // Turn off the Java libraries' logging. They only warn about a busy machine and about having no logger
      // configured.
      '-Dslf4j.internal.verbosity=ERROR',
      '-Djava.util.logging.config.file=/dev/null',
      '-cp',
      join(library, '*'),
      join(toolSources, 'java/Client.java'),
    ],
  },
  { library: 'controller-runtime', skip: skipWithout('controller-runtime'), command: (program) => [program] },
  {
    library: 'controller-runtime',
    skip: skipWithout('controller-runtime'),
    sentence: 'controller-runtime and a CRD that envtest installs',
    command: (program) => [program, join(toolSources, 'controller/shop.yaml')],
    env: () => ({ USE_EXISTING_CLUSTER: 'true' }),
  },
];

for (const { library, skip, sentence = library, command, env } of clients) {
  t.test(`a client that uses ${sentence} works against a cluster`, { skip }, async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
    const path = programPath(library);
    const [program, ...args] = command(path);
    const options = { env: { ...process.env, KUBECONFIG: cluster.kubeconfig, ...env?.(path) } };
    await t.spawn('env', ['-u', 'NODE_OPTIONS', program, ...args], options, "the client program's own checks pass");
  });
}
