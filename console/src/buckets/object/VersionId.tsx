/** Shows a version ID, with an explanation for the "null" version. */
export function VersionId({ id }: { id?: string | null }) {
  return (
    <>
      <span class="mono">{id}</span>
      {id === "null" && <span class="muted"> (stored without versioning)</span>}
    </>
  );
}
