//! `zmesh service install` and `uninstall`.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use windows_service::service::{
    Service, ServiceAccess, ServiceAction, ServiceActionType, ServiceErrorControl,
    ServiceFailureActions, ServiceFailureResetPeriod, ServiceInfo, ServiceStartType, ServiceType,
};
use windows_service::service_manager::ServiceManagerAccess;
use zmesh_node::settings::{Endpoint, EndpointAddress, Role};

use super::{SERVICE, arguments, log, manager, service_name};
use crate::command::node::NodeArgs;
use crate::exit::Outcome;
use crate::settings::Settings;
use crate::settings::catalogue::DATA_DIR;
use crate::settings::security::KeyFiles;
use crate::{output, stderr};

pub(super) const EXAMPLES: &str = "\
Examples, in a terminal that was opened as administrator:
  zmesh service install --config zmesh.toml
  zmesh service install --bind 0.0.0.0 --seed 10.0.0.5:5556 --firewall
  zmesh service install --name zmesh2 --node-name b --port 5565 --seed 127.0.0.1:5556
                                    a second service on this host
  zmesh service start

The service has the options of `zmesh node`, but --node-name is the name of the node. It stores
tasks and values beside its log, unless --data-dir names another folder or is empty.";

/// Pause before Windows restarts a service that failed.
const RESTART: Duration = Duration::from_secs(5);

/// After this time without a failure, the next one counts as the first.
const RESET: Duration = Duration::from_secs(3600);

/// Time beyond `drain-timeout` that a service gets when Windows shuts down.
const MARGIN: Duration = Duration::from_secs(10);

/// `zmesh service install`
#[derive(Debug, clap::Args)]
pub(crate) struct InstallArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Name of the service
    #[arg(id = "service-name", long = "name", default_value = SERVICE, value_parser = service_name)]
    service: String,
    /// Open the ports of the node in the firewall of Windows
    #[arg(long)]
    firewall: bool,
}

pub(super) fn install(args: &InstallArgs) -> Result<Outcome> {
    let name = &args.service;
    // The service does not get the variables of this terminal.
    let sources = args.node.sources(Vec::new());
    let settings = Settings::load(&sources)?;
    // The host is not checked, because the service runs as another user.
    settings.node.check()?;

    let has_name = sources.file.is_some() || sources.flags.iter().any(|(flag, _)| *flag == "name");
    ensure!(
        name == SERVICE || has_name,
        "the nodes of a host need different names: give this one another --node-name"
    );

    let ports = args.firewall.then(|| ports(&settings)).transpose()?;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let mut arguments: Vec<OsString> = vec!["service".into(), "run".into()];
    arguments.extend(arguments::absolute(&sources)?);

    let is_given = sources.flags.iter().any(|(flag, _)| *flag == DATA_DIR);
    let mut data_dir = settings.node.data_dir.clone();
    if data_dir.is_none() && !is_given {
        let folder = log::folder(name).join("data");
        arguments.push(arguments::option(
            "default-data-dir",
            data_dir.insert(folder),
        ));
    }

    let service = create(name, &program, arguments)?;
    configure(&service, &settings);
    warn("register the event source", eventlog::register(name));
    let folder = log::folder(name);
    warn("create the log folder", fs::create_dir_all(&folder));
    permit(name, &folder, "(OI)(CI)M");
    if let Some(folder) = &data_dir {
        warn("create a private data folder", create_private(folder));
        permit(name, folder, "(OI)(CI)M");
    }

    permit(name, &program, "RX");
    if let Some(file) = &sources.file {
        permit(name, file, "R");
    }
    permit_keys(name, &settings);
    if let Some(ports) = ports {
        open_firewall(name, &ports);
    }
    output::print(&format!(
        "{name} is installed, and logs to {}\nTo start it: zmesh service start --name {name}\n",
        folder.display()
    ))?;
    Ok(Outcome::Done)
}

fn create(name: &str, program: &Path, arguments: Vec<OsString>) -> Result<Service> {
    let info = ServiceInfo {
        name: name.into(),
        display_name: name.into(),
        service_type: ServiceType::OWN_PROCESS,
        start_type: ServiceStartType::AutoStart,
        error_control: ServiceErrorControl::Normal,
        executable_path: program.into(),
        launch_arguments: arguments,
        dependencies: Vec::new(),
        account_name: Some(account(name).into()),
        account_password: None,
    };
    let access = ServiceManagerAccess::CONNECT | ServiceManagerAccess::CREATE_SERVICE;
    let service = manager::connect(access)?.create_service(&info, ServiceAccess::ALL_ACCESS);
    service.map_err(|error| manager::explain(name, &error))
}

pub(super) fn uninstall(name: &str) -> Result<Outcome> {
    let access = ServiceAccess::STOP | ServiceAccess::QUERY_STATUS | ServiceAccess::DELETE;
    let service = manager::open(name, access)?;
    manager::end(name, &service)?;
    let deleted = service.delete();
    deleted.map_err(|error| manager::explain(name, &error))?;
    // These fail if `install` has not made them.
    let _ = eventlog::deregister(name);
    let _ = firewall(["delete", "rule", &rule(name)]);
    output::print(&format!(
        "{name} is removed; its log files and data are still in {}\n",
        log::folder(name).display()
    ))?;
    Ok(Outcome::Done)
}

/// What makes the service better, but is not needed to run it.
fn configure(service: &Service, settings: &Settings) {
    let restart = ServiceAction {
        action_type: ServiceActionType::Restart,
        delay: RESTART,
    };
    // Windows repeats the last action.
    let failures = ServiceFailureActions {
        reset_period: ServiceFailureResetPeriod::After(RESET),
        reboot_msg: None,
        command: None,
        actions: Some(vec![restart]),
    };

    let description = "Node of a zmesh message mesh for ZeroMQ programs";
    warn("set the description", service.set_description(description));
    warn(
        "restart it after a crash",
        service.update_failure_actions(failures),
    );

    let on_errors = service.set_failure_actions_on_non_crash_failures(true);
    warn("restart it after an error", on_errors);
    let time = settings.node.drain_timeout + MARGIN;
    warn(
        "give it time at shutdown",
        service.set_preshutdown_timeout(time),
    );
}

fn warn<T>(what: &str, result: Result<T, impl Into<anyhow::Error>>) {
    if let Err(error) = result {
        let error = error.into();
        stderr::print(&format!("cannot {what}: {error:#}"));
    }
}

/// The account that Windows creates for each service. It has no rights of its own.
fn account(service: &str) -> String {
    format!(r"NT SERVICE\{service}")
}

/// Creates a folder for only the system and the administrators. Otherwise, all users could read
/// the messages in it. An existing folder keeps the rights that its owner chose.
fn create_private(folder: &Path) -> Result<()> {
    if folder.exists() {
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    let mut icacls = Command::new("icacls");
    icacls.arg(folder).args(["/inheritance:r", "/grant"]);
    // The names of these accounts depend on the language of Windows.
    run(icacls.args(["*S-1-5-18:(OI)(CI)F", "*S-1-5-32-544:(OI)(CI)F"]))
}

/// Lets the service read all keys, certificates and passwords.
fn permit_keys(service: &str, settings: &Settings) {
    // All fields are named, so that a new one cannot be forgotten.
    let KeyFiles {
        keys,
        clients,
        http_token,
        tls_cert,
        tls_key,
        uplink,
        hub,
        proxy_password,
        uplink_ca,
    } = &settings.key_files;

    let of_node = [
        http_token,
        tls_cert,
        tls_key,
        uplink,
        hub,
        proxy_password,
        uplink_ca,
    ];

    let of_endpoints = settings
        .endpoints
        .iter()
        .flat_map(|it| [&it.key_file, &it.server_key_file, &it.password_file]);
    let others = of_node.into_iter().chain(of_endpoints).flatten();
    for file in keys.iter().chain(others) {
        permit(service, file, "R");
    }
    if let Some(clients) = clients {
        permit(service, clients, "(OI)(CI)RX");
    }
}

/// Gives the service a right to a file or folder.
fn permit(service: &str, path: &Path, right: &str) {
    let mut icacls = Command::new("icacls");
    icacls.arg(path).arg("/grant");
    let done = run(icacls.arg(format!("{}:{right}", account(service))));
    warn(&format!("let the service use {}", path.display()), done);
}

/// The ports that other hosts connect to.
fn ports(settings: &Settings) -> Result<String> {
    let node = &settings.node;
    let mut ports: Vec<u16> = node.endpoints.iter().filter_map(open_port).collect();
    if !node.bind.is_loopback() && node.port != 0 {
        ports.extend([
            node.port,
            node.gossip_port.unwrap_or_else(|| node.port + 1),
            node.link_port.unwrap_or_else(|| node.port + 2),
        ]);
        ports.extend(node.service_rules.iter().filter_map(|rule| rule.rep_port));
        ports.extend(node.work_queue_rules.iter().filter_map(|it| it.pull_port));
    }

    ensure!(
        !ports.is_empty(),
        "--firewall needs an address and a port for other hosts, such as --bind 0.0.0.0"
    );
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    Ok(ports.join(","))
}

/// The port of an endpoint, if other hosts can connect to it.
fn open_port(endpoint: &Endpoint) -> Option<u16> {
    let is_open = endpoint.role == Role::Bind && !endpoint.address.is_local();
    match &endpoint.address {
        EndpointAddress::Tcp { port, .. } if is_open && *port != 0 => Some(*port),
        _ => None,
    }
}

fn open_firewall(service: &str, ports: &str) {
    let rule = rule(service);
    let ports = format!("localport={ports}");
    let added = [
        "add",
        "rule",
        &rule,
        "dir=in",
        "action=allow",
        "protocol=TCP",
        &ports,
    ];
    warn("open the firewall", firewall(added));
}

fn rule(service: &str) -> String {
    format!("name={service}-service")
}

fn firewall<const N: usize>(arguments: [&str; N]) -> Result<()> {
    let mut netsh = Command::new("netsh");
    run(netsh.args(["advfirewall", "firewall"]).args(arguments))
}

fn run(command: &mut Command) -> Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command
        .output()
        .with_context(|| format!("cannot run {name}"))?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_string();
    ensure!(output.status.success(), "{name}: {text}");
    Ok(())
}
