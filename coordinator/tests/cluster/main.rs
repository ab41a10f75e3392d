//! The coordinator as a group: real TCP, real TLS, real disks.

mod access;
mod damage;
mod failover;
mod group;
mod load;
mod lost_node;
mod membership;
mod news;
mod openapi;
mod restart;
mod restore;
mod roles;
mod rules;
mod settings;
mod watch;
