import { configMaps, controllerReference, deployments, runController } from 'flotilla/client';

await runController({
  name: 'image-lister',
  kind: deployments,
  owns: [configMaps],
  async reconcile(deployment, { client }) {
    const { namespace, name, deletionTimestamp } = deployment.metadata;
    if (deletionTimestamp) return;
    const images = deployment.spec.template.spec.containers.map(({ image }) => image).join('\n');
    const metadata = { namespace, name: `${name}-images`, ownerReferences: [controllerReference(deployment)] };
    const configMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { images } };
    await client.resource(configMaps).apply(configMap, { force: true }); // also undoes edits by others
  },
});
