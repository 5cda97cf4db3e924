/** The API server's bystander reads one small object consistently, which also takes a request to the store. */
import { Connection } from '../../api/connection.ts';
import { readConnectionOptions } from '../../kubernetes/control-planes.ts';
import type { ConnectBystander } from '../target.ts';

export const connect: ConnectBystander<string> = async (kubeconfig) => {
  const connection = await Connection.open(await readConnectionOptions(kubeconfig));
  return async () => {
    const { code } = await connection.send('GET', '/api/v1/namespaces/default');
    if (code !== 200) throw new Error(`the bystander's request failed with ${code}`);
  };
};
