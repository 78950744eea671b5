//! S3 Select with boto3, on files that Python and pyarrow write.

use crate::sdks::run_program;

#[tokio::test(flavor = "multi_thread")]
async fn boto3_selects_from_csv_json_and_parquet() -> anyhow::Result<()> {
    let test = "boto3_selects_from_csv_json_and_parquet";
    run_program(test, "python", &["features/select_content.py"]).await
}
