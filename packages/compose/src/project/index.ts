/** The client's side of the add-on: from compose files to the objects that describe a project. */
export { type LoadOptions, loadProject } from './loader/load.ts';
export { type Project, canonicalForm, imageOf, selectServices, withoutUnusedResources } from './loader/project.ts';
