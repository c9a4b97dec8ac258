//! SeaweedFS, as the S3-compatible storage for backups and log streams.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::process::Command;

use crate::process::Process;
use crate::program::Program;
use crate::{Context, wait};

/// The bucket and the credentials are those of `deploy/docs/how-to/back-up.md`.
const BUCKET: &str = "example-backups";
const ACCESS_KEY: &str = "example-key";
const SECRET_KEY: &str = "example-secret";
/// Each scenario has its own network, so the default port is free.
const ENDPOINT: &str = "http://127.0.0.1:8333";
const START_LIMIT: Duration = Duration::from_secs(120);

/// Variables with which replicas and their commands reach the bucket.
pub const VARIABLES: [(&str, &str); 3] = [
    ("AWS_ENDPOINT_URL", ENDPOINT),
    ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
    ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
];

/// Runs the program `$0` with the identities `$1`. It needs its own `/tmp`: SeaweedFS 4.18 names
/// its sockets there only by port, and would replace those of another scenario's server.
const SCRIPT: &str = r#"
mount -t tmpfs tmpfs /tmp
cd /tmp
printf %s "$1" >s3.json
exec env -i "$0" server -dir=. -ip=127.0.0.1 -ip.bind=0.0.0.0 -s3 -s3.config=s3.json \
  -master.peers=none -master.telemetry=false -master.volumeSizeLimitMB=16 \
  -volume.port=8334 -volume.max=100 -volume.minFreeSpace=0
"#;

/// Starts a server, and waits until its bucket accepts objects. Needs [`Program::Curl`].
pub async fn start(context: &Context) -> Result<Process> {
    let identities = json!({"identities": [{
        "name": "hydrascale",
        "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
        "actions": ["Admin"],
    }]});
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-ec", SCRIPT])
        .arg(Program::SeaweedFs.path())
        .arg(identities.to_string());
    let process = Process::start("seaweedfs", command, &context.scratch().join("seaweedfs.log"))?;
    wait::until_ok("the bucket accepts objects", START_LIMIT, async || {
        // This fails if an earlier attempt has created the bucket.
        let _ = put(BUCKET, "").await;
        put(&format!("{BUCKET}/ready"), "ready").await
    })
    .await?;
    Ok(process)
}

/// Writes the object `BUCKET/KEY`, or creates the bucket `BUCKET`.
pub async fn put(path: &str, content: &str) -> Result<()> {
    let output = Command::new(Program::Curl.path())
        .args(["--silent", "--show-error", "--fail", "--max-time", "30", "--noproxy", "*"])
        .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user"])
        .arg(format!("{ACCESS_KEY}:{SECRET_KEY}"))
        .args(["--header", "x-amz-content-sha256:UNSIGNED-PAYLOAD"])
        .args(["--header", "content-type:application/octet-stream"])
        .args(["--request", "PUT", "--data-raw", content])
        .arg(format!("{ENDPOINT}/{path}"))
        .kill_on_drop(true)
        .output()
        .await?;
    ensure!(output.status.success(), "PUT {path}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
