// esbuild bundles imported style sheets into app.css, and fails if one is missing.
declare module "*.css" {}
