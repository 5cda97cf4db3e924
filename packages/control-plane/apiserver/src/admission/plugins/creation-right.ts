/**
 * An apply, and an update of some kinds, creates an object that is absent. Such a request was authorized for `patch` or `update`, and needs
 * the verb `create` too. Kubernetes checks this in its handlers, and has no plugin for it.
 */
import { type AdmissionPlugin, type Allows, admissionRejection } from '../plugin.ts';

export function creationRight(allows: Allows): AdmissionPlugin {
  return {
    name: 'CreationRight',
    async validate(attributes) {
      const { isCreatedByUpdate, user, resource, namespace, name } = attributes;
      if (isCreatedByUpdate !== true || (await allows(user, { verb: 'create', ...resource, namespace, name }))) return;
      const [who, what, group] = [user.name, resource.resource, resource.group].map((text) => JSON.stringify(text));
      throw admissionRejection(attributes, `User ${who} cannot create resource ${what} in API group ${group}`);
    },
  };
}
