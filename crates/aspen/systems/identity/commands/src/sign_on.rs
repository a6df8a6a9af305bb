//! The command line's half of single sign-on: it leads the person to the provider, and brings the result to the
//! cluster. It blocks, and so runs on a thread of its own.

mod endpoint;
mod redirect;

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use aspen_api::SecretText;
use aspen_command::{Failure, Session};
use aspen_identity::limits::SIGN_ON_TIME;
use aspen_identity::sso::{BeginSignOn, Challenge, FinishSignOn, Proof, SignOn};
use net_commands::say;
use net_types::visible;

use self::endpoint::Endpoint;
pub(crate) use self::endpoint::fingerprint;
pub(crate) use self::redirect::REDIRECT_URI;
use self::redirect::Redirect;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SignOnOptions {
    /// Print a code to confirm on any machine. This is the default without a desktop.
    #[arg(long, conflicts_with = "browser")]
    device: bool,
    /// Log in with a browser that reaches port 8250 of this machine.
    #[arg(long)]
    browser: bool,
    /// Trust the cluster if its certificate authority has this fingerprint, as "aspen sso show" prints it.
    #[arg(long, value_name = "SHA256")]
    fingerprint: Option<String>,
}

/// The program that opens pages, if this machine has a desktop.
fn opener() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let usual = if cfg!(target_os = "macos") {
        variable("SSH_CONNECTION").is_none().then_some("open")
    } else {
        variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).map(|_| "xdg-open")
    };
    variable("BROWSER").or_else(|| usual.map(str::to_owned))
}

fn unexpected() -> Failure {
    Failure::other("the cluster's answer is unreadable. Is this the address of an Aspen cluster?")
}

fn too_late() -> Failure {
    Failure::other("you have not logged in at the identity provider in time. Run the command again")
}

fn with_browser(cluster: &Endpoint, address: String) -> Result<SignOn, Failure> {
    let redirect = Redirect::listen()?;
    let redirect_uri = REDIRECT_URI.to_owned();
    let begun = cluster.send("begin", &BeginSignOn { redirect_uri: Some(redirect_uri.clone()) })?;
    let Challenge::Code { url, state, verifier } = begun else { return Err(unexpected()) };
    say(&format!("Log in at this page:\n\n  {}\n", visible(&url)));
    if let Some(program) =
        opener().filter(|_| url.starts_with("https://") || url.starts_with("http://"))
    {
        // The link is printed in any case.
        let _ = Command::new(program).arg(&url).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    }
    redirect.receive(&state, |code| {
        let proof = Proof::Code { code: SecretText::new(code), verifier, redirect_uri };
        cluster.send("finish", &FinishSignOn { proof, address })
    })
}

fn with_device(
    cluster: &Endpoint,
    address: String,
    challenge: Challenge,
) -> Result<SignOn, Failure> {
    let Challenge::Device { url, user_code, device_code, mut interval_ms } = challenge else {
        return Err(unexpected());
    };
    say(&format!(
        "Open this page on any machine, and confirm the code {}:\n\n  {}\n",
        visible(&user_code),
        visible(&url)
    ));
    let request = FinishSignOn { proof: Proof::Device { device_code }, address };
    let start = Instant::now();
    while start.elapsed() < SIGN_ON_TIME {
        std::thread::sleep(Duration::from_millis(interval_ms).min(SIGN_ON_TIME));
        match cluster.send("finish", &request)? {
            SignOn::Pending { slower_ms } => interval_ms = interval_ms.saturating_add(slower_ms),
            done @ SignOn::Done { .. } => return Ok(done),
        }
    }
    Err(too_late())
}

impl SignOnOptions {
    /// Returns the login.
    pub(crate) async fn run(&self, session: &Session, address: String) -> Result<String, Failure> {
        let options = self.clone();
        let timeout = session.globals.timeout;
        let (sender, result) = tokio::sync::oneshot::channel();
        // The runtime would wait for a blocking task after Ctrl-C.
        std::thread::spawn(move || drop(sender.send(options.sign_on(address, timeout))));
        let SignOn::Done { login, is_renewable } = result.await.map_err(|_| unexpected())?? else {
            return Err(unexpected());
        };
        if !is_renewable {
            session.printer().note("warning: the identity provider gives no refresh token, so this session is not renewed");
        }
        Ok(login.expose().to_owned())
    }

    fn sign_on(&self, address: String, timeout: Duration) -> Result<SignOn, Failure> {
        let cluster = Endpoint::find(&address, self.fingerprint.as_deref(), timeout)?;
        if self.browser || !self.device && opener().is_some() {
            return with_browser(&cluster, address);
        }
        match cluster.send("begin", &BeginSignOn { redirect_uri: None }) {
            // Many companies turn the device flow off.
            Err(failure) if !self.device && failure.code == "INTERNAL_ERROR" => {
                say(&format!(
                    "{}\nTrying a browser. Over SSH, connect with -L 8250:127.0.0.1:8250.",
                    failure.message
                ));
                with_browser(&cluster, address)
            }
            begun => with_device(&cluster, address, begun?),
        }
    }
}
